//! `GET /roles/{account}/{kind}/{id}?memberships`: lists the roles that this one is a direct member
//! of.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::documents;
use conclave_api_types::resources::Count;

use super::{add_audit_event, role_filter, search_filter};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = add_audit_event(call, "memberships", "list")?;
    // As in Conjur, the filter applies to the member, which is always the role itself.
    let is_asked_for = role_filter(call, &role).is_none_or(|filter| filter.contains(&role));
    let matches = search_filter(call);
    let mut rows = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        Ok(documents::memberships(view.state, &role))
    })?;
    rows.retain(|row| is_asked_for && matches(row.role()));
    Ok(if call.query.has("count") {
        ApiResponse::json(&Count { count: rows.len() })
    } else {
        ApiResponse::json(&rows)
    })
}
