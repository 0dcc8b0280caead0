//! `POST /ca/{account}/{ca}/rotate` gives a CA a new key. `GET …/request` is the signing request of a CA
//! that another one signs, and `PUT …/chain` what that has made of it. All need `update` on the CA.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::{CaCaller, CaError};
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::pki::records::CaId;
use conclave_x509::{Certificate, file};
use http::StatusCode;

use super::ca_in_path;
use super::lists::with_type;

const CHAIN_BYTES_MAX: usize = 64 << 10;

async fn require_update(
    call: &mut RequestContext,
    operation: &'static str,
    did: &str,
) -> Result<(CaId, CaCaller), ApiError> {
    let (ca, user) = (ca_in_path(call)?, call.user());
    call.add_audit_event(
        "certificate",
        operation,
        vec![("ca".into(), ca.to_string())],
        format!("{user} {did} {ca}"),
        format!("{user} failed to perform the {operation} operation on {ca}"),
    );
    let webservice = ca.resource().map_err(|_too_long| ApiError::NOT_FOUND)?;
    call.check_write(|view, caller| {
        require_privilege(view.state, caller.as_subject(), "update", &webservice).map(drop)
    })
    .await?;
    Ok((ca, call.ca_caller()?))
}

pub(crate) async fn rotate(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (ca, caller) = require_update(call, "rotate", "rotated the key of").await?;
    call.certificate_issuer().await?.rotate(caller, ca).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(crate) async fn request(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (ca, caller) = require_update(call, "request", "generated a CSR for").await?;
    let pem = call.certificate_issuer().await?.signing_request(caller, ca).await?;
    Ok(with_type(pem.into_bytes(), "application/x-pem-file"))
}

pub(crate) async fn import(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (ca, caller) = require_update(call, "import", "imported the chain of").await?;
    let body = call.take_body(CHAIN_BYTES_MAX).await?;
    let chain = file::certificates(&body).map_err(|error| {
        CaError::BadRequest(format!("cannot parse the certificate chain: {error}"))
    })?;
    if !chain.iter().any(Certificate::is_self_signed) {
        call.warn(
            "the chain has no root certificate; distribute the root certificate to clients \
             separately",
        );
    }
    let is_lowest =
        |one: &&Certificate| !chain.iter().any(|other| other != *one && other.names_issuer(one));
    if chain.iter().filter(is_lowest).any(|ca| ca.signs_crls == Some(false)) {
        call.warn("the key usage of the CA lacks cRLSign, so clients will reject its CRLs");
    }
    call.certificate_issuer().await?.import_chain(caller, ca, chain).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
