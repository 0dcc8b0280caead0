//! `renewal-info/{certificate}`: when to renew (RFC 9773). Clients name a certificate by the id of the key
//! that signed it, and its serial number.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::chain::revoked_generations;
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_api_core::wire::time::whole_seconds;
use conclave_domain::model::pki::records::{CaId, CertificateId, IssuedCertificate, Serial};
use conclave_domain::state::State;
use conclave_domain::types::time::Timestamp;
use conclave_x509::Certificate;
use http::header::{HeaderValue, RETRY_AFTER};
use serde_json::json;

use super::documents::document;
use crate::acme::urls::Directory;

/// How often clients ask. Without it some take the answer for an error.
const ASK_AGAIN: HeaderValue = HeaderValue::from_static("21600");

/// The text by which clients know a certificate.
pub(super) fn text_of(view: &View<'_>, id: &CertificateId) -> Result<Option<String>, ApiError> {
    let der = view.certificate_der(id);
    let der =
        der.map_err(|fault| ApiError::Internal(format!("cannot read the certificate: {fault}")))?;
    Ok(der.and_then(|der| {
        let certificate = Certificate::from_der(&der).ok()?;
        let key = base64::encode_url(certificate.authority_key_id.as_ref()?);
        Some(format!("{key}.{}", base64::encode_url(&certificate.raw_serial)))
    }))
}

/// The certificate of a CA that a text names.
pub(super) fn find_by_text(
    view: &View<'_>,
    ca: &CaId,
    text: &str,
) -> Result<Option<(CertificateId, IssuedCertificate)>, ApiError> {
    let serial = text.split_once('.').and_then(|(_, serial)| base64::decode_url(serial));
    let Some(serial) = serial.and_then(|bytes| Serial::from_bytes(&bytes)) else { return Ok(None) };
    let id = CertificateId { ca: ca.clone(), serial };
    let Some(record) = view.state.service_cas().certificate(&id) else { return Ok(None) };
    let is_same = text_of(view, &id)?.as_deref() == Some(text);
    Ok(is_same.then(|| (id, record.clone())))
}

/// When a certificate is to be renewed: in the last third of its life, or at once if it or its CA is revoked.
pub(super) fn window(
    state: &State,
    ca: &CaId,
    record: &IssuedCertificate,
    now: Timestamp,
) -> (Timestamp, Timestamp) {
    let with_ca = || revoked_generations(state, ca).contains(&record.generation).then_some(now);
    if let Some(revoked_at) = record.revocation.map(|revocation| revocation.at).or_else(with_ca) {
        let end = revoked_at.0.min(now.0) - 1000;
        return (Timestamp(end - 60_000), Timestamp(end));
    }
    let life = record.not_after.0 - record.not_before.0;
    let start = record.not_before.0 + life / 3 * 2;
    (Timestamp(start), Timestamp(start + (life / 12).max(1000)))
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let directory = Directory::of(call)?;
    let text = call.params.login.clone().unwrap_or_default();
    let now = call.now;
    let (start, end) = call.with_unauthenticated_view(|view| {
        let (id, record) = find_by_text(view, &directory.ca, &text)?.ok_or(ApiError::NOT_FOUND)?;
        Ok(window(view.state, &id.ca, &record, now))
    })?;
    let shown =
        json!({ "suggestedWindow": { "start": whole_seconds(start), "end": whole_seconds(end) } });
    Ok(document(&shown).header(RETRY_AFTER, ASK_AGAIN))
}
