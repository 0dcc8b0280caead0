//! `GET /roles/{account}/{kind}/{id}?all`: lists every role that this one holds, including itself.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::documents;
use conclave_api_types::resources::Count;
use conclave_domain::access::rbac;

use super::{add_audit_event, role_filter};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = add_audit_event(call, "memberships", "list")?;
    let filter = role_filter(call, &role);
    let mut roles = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        Ok(rbac::held_roles(view.state, &role))
    })?;
    if let Some(filter) = filter {
        roles.retain(|role| filter.contains(role));
    }
    Ok(if call.query.has("count") {
        ApiResponse::json(&Count { count: roles.len() })
    } else {
        ApiResponse::json(&documents::ids(&roles))
    })
}
