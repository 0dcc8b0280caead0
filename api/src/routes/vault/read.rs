//! What anybody may read of a CA, in Vault's forms, and the list of its certificates.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::chain::Chain;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac::{Subject, is_allowed};
use conclave_domain::model::pki::records::{CaId, CertificateId};
use conclave_x509::{pem, to_pem};
use serde_json::json;

use super::body::answer;
use super::caller::{add_event, ca_in_path};
use super::revoke::parse_serial;
use crate::routes::ca::lists::{active_material, find_list, with_type};

const CERTIFICATE_TYPE: &str = "application/pkix-cert";
/// Most serial numbers in one list.
const LISTED_MAX: usize = 10_000;

fn chain(call: &mut RequestContext) -> Result<Chain, ApiError> {
    let ca = ca_in_path(call)?;
    Ok(Chain::new(&active_material(call, &ca)?, call.now))
}

pub(crate) async fn ca(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(with_type(
        chain(call)?.with_root.first().ok_or(ApiError::NOT_FOUND)?.der().to_vec(),
        CERTIFICATE_TYPE,
    ))
}

pub(crate) async fn ca_pem(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let issuer = chain(call)?.issuer_pem();
    Ok(with_type(issuer.into_bytes(), "application/pem-certificate-chain"))
}

pub(crate) async fn ca_chain(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    Ok(with_type(to_pem(&chain(call)?.with_root).into_bytes(), CERTIFICATE_TYPE))
}

pub(crate) async fn crl(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    Ok(with_type(find_list(call, &ca, None)?, "application/pkix-crl"))
}

pub(crate) async fn crl_pem(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    let list = pem::encode("X509 CRL", &find_list(call, &ca, None)?);
    Ok(with_type(list.into_bytes(), "application/x-pem-file"))
}

/// A certificate by its serial number, or what `ca`, `ca_chain` and `crl` stand for.
pub(crate) async fn certificate(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let which = call.params.name.clone().unwrap_or_default();
    let ca = ca_in_path(call)?;
    let data = match which.as_str() {
        "ca" => {
            json!({ "certificate": chain(call)?.issuer_pem().trim_end(), "revocation_time": 0 })
        }
        "ca_chain" => {
            let all = to_pem(&chain(call)?.with_root);
            json!({ "certificate": all.trim_end(), "ca_chain": all.trim_end(), "revocation_time": 0 })
        }
        "crl" => {
            let list = pem::encode("X509 CRL", &find_list(call, &ca, None)?);
            json!({ "certificate": list.trim_end(), "revocation_time": 0 })
        }
        serial => {
            let serial = parse_serial(serial).ok_or(ApiError::NOT_FOUND)?;
            let id = CertificateId { ca, serial };
            let found = call.with_unauthenticated_view(|view| {
                let record = view.state.service_cas().certificate(&id);
                let der = view.certificate_der(&id);
                let der = der.map_err(|fault| {
                    ApiError::Internal(format!("cannot read the certificate: {fault}"))
                })?;
                Ok(record.zip(der).map(|(record, der)| (record.revocation, der)))
            })?;
            let (revocation, der) = found.ok_or(ApiError::NOT_FOUND)?;
            let revoked_at = revocation.map_or(0, |revocation| revocation.at.seconds());
            let certificate = pem::encode("CERTIFICATE", &der);
            json!({ "certificate": certificate.trim_end(), "revocation_time": revoked_at })
        }
    };
    Ok(answer(call, &data))
}

/// The serial numbers of the certificates that the caller may see: its own or, with `read`, all.
pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca: CaId = ca_in_path(call)?;
    let caller = call.ca_caller()?;
    // Vault's clients send this with GET in place of the method LIST.
    let _is_list = call.query.has("list");
    add_event(call, "list", &ca, "listed the certificates of");
    let webservice = ca.resource().map_err(|_too_long| ApiError::NOT_FOUND)?;
    let keys: Vec<String> = call.with_unauthenticated_view(|view| {
        let subject = Subject { role: &caller.role, groups: &caller.groups };
        let sees_all = is_allowed(view.state, subject, "read", &webservice);
        let all = view.state.service_cas().certificates(&ca);
        let seen =
            all.filter(|(_, one)| sees_all || one.requested_by.as_ref() == Some(&caller.role));
        Ok(seen.map(|(serial, _)| serial.to_string()).take(LISTED_MAX).collect())
    })?;
    if keys.is_empty() {
        return Err(ApiError::NOT_FOUND);
    }
    Ok(answer(call, &json!({ "keys": keys })))
}
