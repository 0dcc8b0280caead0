//! `GET /issuers/{account}[?sort=field]`: lists all issuers, for those who may administer them.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::issuers::Issuers;
use conclave_domain::access::rbac;
use conclave_domain::model::records::IssuerKey;

use super::{FORBIDDEN, add_audit_event, aws_issuer, bad_request, document, issuer_policy};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    let all = IssuerKey { account: account.clone(), issuer: "*".to_owned() };
    add_audit_event(call, "list", &all, "listed", "list");
    let sort = call.query.non_blank("sort").map(str::to_owned);
    let base = issuer_policy(&account, None)?;
    let cipher = call.services.cipher()?;
    let mut found = call.with_view(|view, caller| {
        if !rbac::is_allowed(view.state, caller.as_subject(), "update", &base) {
            return Err(FORBIDDEN);
        }
        let keys = view.state.issuers(&account).map(|(key, _)| key);
        let found = keys.filter_map(|key| Some((key, aws_issuer(view.state, key)?)));
        found.map(|(key, one)| document(&cipher, key, one)).collect::<Result<Vec<_>, _>>()
    })?;
    match sort.as_deref() {
        // All issuers are of one account, and already sorted by name.
        None | Some("id" | "account") => {}
        Some("type") => found.sort_by(|one, other| one.r#type.cmp(&other.r#type)),
        Some("max_ttl") => found.sort_by_key(|one| one.max_ttl),
        Some("created_at") => found.sort_by(|one, other| one.created_at.cmp(&other.created_at)),
        Some("modified_at") => found.sort_by(|one, other| one.modified_at.cmp(&other.modified_at)),
        Some(field) => return Err(bad_request(format!("invalid sort parameter: {field}"))),
    }
    Ok(ApiResponse::json(&Issuers { issuers: found }))
}
