//! `PUT /v1/connect/ca/revoke` revokes a certificate, `GET /v1/connect/ca/crl` is the list of revoked ones.

use conclave_api_core::error::ApiError;
use conclave_api_core::pki::rules;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::pki::records::{CaId, CertificateId, GenerationId};
use http::StatusCode;
use http::header::HeaderValue;
use schemars::JsonSchema;
use serde::Deserialize;

use super::caller::{add_event, bad_request, connect, plain};
use crate::routes::vault::revoke::parse_serial;

const BODY_BYTES_MAX: usize = 4 << 10;

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
#[schemars(rename = "ConnectRevokeRequest")]
pub(crate) struct RevokeRequest {
    serial_number: String,
    #[serde(default)]
    reason: u8,
}

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, ca) = connect(call)?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let sent: Result<RevokeRequest, _> = call.parse_json(&body);
    let text = sent.as_ref().map_or_default(|sent| sent.serial_number.clone());
    add_event(call, "revoke", &text, "revoked the certificate");
    let sent = sent.map_err(|error| bad_request(format!("Request decode failed: {error}")))?;
    let serial = parse_serial(&text).ok_or_else(|| {
        bad_request(format!(
            "SerialNumber must be colon-separated hexadecimal such as 01:2c, got {text:?}"
        ))
    })?;
    if call.principal.is_none() {
        return Err(plain(StatusCode::FORBIDDEN, "Permission denied: anonymous token"));
    }
    let id = CertificateId { ca, serial };
    call.with_view(|view, caller| rules::check_revocation(view.state, caller.as_subject(), &id))?;
    let caller = call.ca_caller()?;
    call.certificate_issuer().await?.revoke(Some(caller), id, None, sent.reason).await?;
    Ok(ApiResponse::empty(StatusCode::OK))
}

/// The list of the active root, or of the one whose number is in `generation`.
pub(crate) async fn show_list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (_, ca) = connect(call)?;
    let wanted = call.query.non_blank("generation").map(str::parse::<u32>).transpose();
    let wanted = wanted.map_err(|_| bad_request("generation must be a number"))?;
    let list = find_list(call, ca, wanted)?;
    let list = list.ok_or_else(|| {
        plain(StatusCode::NOT_FOUND, "this root has no CRL yet, or its CRL is in Vault")
    })?;
    let content_type = Some(HeaderValue::from_static("application/pkix-crl"));
    Ok(ApiResponse { content_type, ..ApiResponse::text(list) })
}

fn find_list(
    call: &mut RequestContext,
    ca: CaId,
    wanted: Option<u32>,
) -> Result<Option<Vec<u8>>, ApiError> {
    call.with_unauthenticated_view(|view| {
        let cas = view.state.service_cas();
        let number = wanted.or_else(|| cas.active_generation(&ca).map(|(number, _)| number));
        Ok(number.and_then(|number| {
            let id = GenerationId { ca, number };
            cas.revocation_list(&id).map(|list| list.der.clone()).filter(|der| !der.is_empty())
        }))
    })
}
