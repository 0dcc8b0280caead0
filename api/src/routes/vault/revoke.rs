//! `POST /v1/{ca}/revoke`: by serial number, or by showing the certificate, which a restored backup may
//! not know.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::CaError;
use conclave_api_core::pki::rules::check_revocation;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::pki::records::{CertificateId, Serial};
use conclave_x509::file;
use serde_json::json;

use super::body::{Fields, answer, refused};
use super::caller::{add_event, ca_in_path, denied};

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let ca = ca_in_path(call)?;
    let caller = call.ca_caller()?;
    add_event(call, "revoke", &ca, "revoked a certificate issued by");
    let fields = Fields::take(call).await?;
    let shown = fields.text("certificate").map(|text| {
        let chain = file::certificates(text.as_bytes());
        chain
            .map(|mut chain| chain.remove(0))
            .map_err(|error| refused(format!("cannot parse the certificate: {error}")))
    });
    let shown = shown.transpose()?;
    let serial = match (&shown, fields.text("serial_number")) {
        (Some(certificate), _) => certificate.serial(),
        (None, Some(text)) => parse_serial(&text),
        (None, None) => return Err(refused("either serial_number or certificate is required")),
    };
    let serial = serial.ok_or_else(|| {
        refused("serial_number must be colon-separated hexadecimal such as 01:2c")
    })?;
    let id = CertificateId { ca, serial };
    call.with_view(|view, caller| check_revocation(view.state, caller.as_subject(), &id))?;
    let revoked_at = |call: &mut RequestContext| {
        call.with_unauthenticated_view(|view| {
            let found = view.state.service_cas().certificate(&id);
            Ok(found.and_then(|found| found.revocation).map(|revocation| revocation.at))
        })
    };
    let at = if let Some(at) = revoked_at(call)? {
        at
    } else {
        let issuer = call.certificate_issuer().await?;
        issuer.revoke(Some(caller), id.clone(), shown, 0).await.map_err(|error| match error {
            CaError::BadRequest(text) => refused(text),
            CaError::Rejected(Rejection::Invalid(reason)) => refused(reason.to_string()),
            CaError::Rejected(_) => denied("permission denied"),
            other @ (CaError::Failed(_) | CaError::RateLimited | CaError::Unavailable(_)) => {
                other.into()
            }
        })?;
        call.refresh_view();
        revoked_at(call)?.unwrap_or(call.now)
    };
    let data = json!({
        "revocation_time": at.seconds(),
        "revocation_time_rfc3339": whole_seconds(at),
        "state": "revoked",
    });
    Ok(answer(call, &data))
}

/// Pairs of hex digits, with colons or hyphens between them or nothing.
pub(crate) fn parse_serial(text: &str) -> Option<Serial> {
    let digits: String = text.trim().chars().filter(|c| !matches!(c, ':' | '-')).collect();
    if digits.is_empty() || !digits.len().is_multiple_of(2) || !digits.is_ascii() {
        return None;
    }
    let pairs = (0..digits.len()).step_by(2);
    let bytes: Result<Vec<u8>, _> =
        pairs.map(|at| u8::from_str_radix(&digits[at..at + 2], 16)).collect();
    Serial::from_bytes(&bytes.ok()?)
}
