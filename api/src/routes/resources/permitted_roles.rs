//! `GET /resources/{account}/{kind}/{id}?permitted_roles&privilege=P`: lists the roles that have a
//! privilege.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::documents;
use conclave_domain::access::rbac;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let user = call.user();
    let privilege =
        call.query.non_blank("privilege").or_else(|| call.query.non_blank("permission"));
    let privilege = privilege.unwrap_or_default().to_owned();
    call.add_audit_event(
        "resource",
        "permitted-roles",
        vec![("resource".into(), resource.to_string()), ("privilege".into(), privilege.clone())],
        format!("{user} successfully listed roles that can {privilege} {resource}"),
        format!("{user} failed to list roles that can {privilege} {resource}"),
    );
    if privilege.is_empty() {
        return Err(ApiError::InvalidArgument("privilege".to_owned()));
    }
    let roles = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &resource)?;
        Ok(rbac::permitted_roles(view.state, &privilege, &resource))
    })?;
    Ok(ApiResponse::json(&documents::ids(&roles)))
}
