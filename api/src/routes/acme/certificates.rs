//! `certificate/{order}` and `revoke-cert`.

use conclave_api_core::acme::problem::{malformed, problem, unauthorized};
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::chain::Chain;
use conclave_api_core::pki::port::CaError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::records::{CertificateId, GenerationId};
use conclave_x509::{Certificate, pem};
use http::StatusCode;
use serde::Deserialize;

use super::documents::with_header;
use super::orders::find_order;
use super::signed::{Signer, add_event, caller_of, take, take_from_account};
use crate::routes::ca::lists::with_type;

const CHAIN_TYPE: &str = "application/pem-certificate-chain";
/// The name of the chain that leads to the newest root alone.
const SHORT: &str = "short";

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, owner, _) = take_from_account(call)?;
    let (id, order) = find_order(call, &owner).await?;
    let serial = order.certificate.ok_or(ApiError::NOT_FOUND)?;
    let certificate = CertificateId { ca: order.ca.clone(), serial };
    let found = call.with_view(|view, _| {
        let cas = view.state.service_cas();
        let record = cas.certificate(&certificate).ok_or(ApiError::NOT_FOUND)?;
        let generation = GenerationId { ca: order.ca.clone(), number: record.generation };
        let material = cas.generation(&generation).ok_or(ApiError::NOT_FOUND)?.material.clone();
        let der = view.certificate_der(&certificate);
        let der = der
            .map_err(|fault| ApiError::Internal(format!("cannot read the certificate: {fault}")))?;
        Ok((material, der.ok_or(ApiError::NOT_FOUND)?))
    })?;
    let (material, der) = found;
    let chain = Chain::new(&material, call.now);
    let is_short = call.params.r#type.as_deref() == Some(SHORT);
    let above = if is_short { chain.intermediates_pem() } else { chain.for_servers() };
    let body = pem::encode("CERTIFICATE", &der) + &above;
    let mut response = with_type(body.into_bytes(), CHAIN_TYPE);
    if !chain.cross_pem.is_empty() && !is_short {
        let url = request.directory.url(&format!("certificate/{}/{SHORT}", id.id));
        response = with_header(response, http::header::LINK, &format!("<{url}>;rel=\"alternate\""));
    }
    Ok(response)
}

#[derive(Deserialize)]
struct Revocation {
    certificate: String,
    #[serde(default)]
    reason: u8,
}

pub(crate) async fn revoke(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (request, signer) = take(call)?;
    let sent: Revocation = request.document(call)?;
    let der = base64::decode_url(&sent.certificate);
    let der = der.ok_or_else(|| malformed("the certificate is not valid base64url"))?;
    let certificate =
        Certificate::from_der(&der).map_err(|_| malformed("cannot parse the certificate"))?;
    let serial = certificate.serial().ok_or_else(|| malformed("the serial number is too long"))?;
    let id = CertificateId { ca: request.directory.ca.clone(), serial };
    let record = call
        .with_unauthenticated_view(|view| Ok(view.state.service_cas().certificate(&id).cloned()))?;
    let owner = record.as_ref().and_then(|record| record.requested_by.clone());
    let host = match signer {
        Signer::Account(_, account) => Some(account.host),
        // Who has the key may revoke the certificate, also if policy declares it or a restored backup
        // does not know it.
        Signer::Key(key) if key.der == certificate.public_key.der() => None,
        Signer::Key(_) => {
            return Err(unauthorized("the request is not signed with the certificate's key"));
        }
    };
    let user = host.clone().or(owner);
    let user =
        user.map_or_else(|| id.ca.resource(), Ok).map_err(|_too_long| ApiError::NOT_FOUND)?;
    add_event(call, &user, "revoke", &id.ca.to_string(), "revoked a certificate issued by");
    if record.is_some_and(|record| record.revocation.is_some()) {
        return Err(problem(400, "alreadyRevoked", "the certificate is already revoked"));
    }
    if !matches!(sent.reason, 0 | 1 | 3 | 4 | 5 | 9) {
        let text = format!("{} is not a supported revocation reason", sent.reason);
        return Err(problem(400, "badRevocationReason", text));
    }
    let caller = host.map(|host| caller_of(call, &host));
    let issuer = call.certificate_issuer().await?;
    issuer.revoke(caller, id, Some(certificate), sent.reason).await.map_err(
        |error| match error {
            CaError::BadRequest(text) => malformed(text),
            CaError::Rejected(Rejection::Invalid(reason)) => malformed(reason.to_string()),
            CaError::Rejected(_) => {
                unauthorized("the account is not authorized to revoke this certificate")
            }
            CaError::Unavailable(text) => ApiError::unavailable(text),
            other @ (CaError::Failed(_) | CaError::RateLimited) => {
                problem(500, "serverInternal", other.to_string())
            }
        },
    )?;
    Ok(ApiResponse::empty(StatusCode::OK))
}
