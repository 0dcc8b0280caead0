//! `GET /issuers/{account}/{id}[?projection=minimal]`: shows one issuer, with its secret masked.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::issuers::MaxTtl;
use conclave_domain::access::rbac;

use super::{add_audit_event, aws_issuer, document, issuer_key_in_path, issuer_policy, not_found};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = issuer_key_in_path(call)?;
    let minimal = match call.query.value("projection").map(str::to_owned).as_deref() {
        None => false,
        Some("minimal") => true,
        Some(other) => {
            add_audit_event(call, "fetch", &key, "fetched", "fetch");
            let text = format!("Invalid value for parameter 'projection': {other}");
            return Err(ApiError::Unprocessable(text));
        }
    };
    let operation = if minimal { "fetch minimum" } else { "fetch" };
    add_audit_event(call, operation, &key, "fetched", "fetch");
    let own = issuer_policy(&key.account, Some(&key.issuer))?;
    let cipher = call.services.cipher()?;
    call.with_view(|view, caller| {
        // Same response for an issuer that is missing and one that the caller may not read.
        let may = rbac::is_allowed(view.state, caller.as_subject(), "read", &own);
        let issuer = aws_issuer(view.state, &key).filter(|_| may).ok_or_else(|| not_found(&key))?;
        if minimal {
            Ok(ApiResponse::json(&MaxTtl { max_ttl: issuer.max_ttl }))
        } else {
            Ok(ApiResponse::json(&document(&cipher, &key, issuer)?))
        }
    })
}
