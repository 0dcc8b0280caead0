//! `GET /resources/{account}/{kind}/{id}?check&privilege=P[&role=R]`: whether a role has a
//! privilege; 204 if it has, 404 if not.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac;
use http::StatusCode;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let user = call.user();
    let privilege = call.query.non_blank("privilege").unwrap_or_default().to_owned();
    let requested_role = call.query.non_blank("role").map(str::to_owned);
    let whose = requested_role.as_deref().filter(|role| *role != user);
    let who = whose.unwrap_or("they");
    call.add_audit_event(
        "check",
        "check",
        vec![
            ("resource".into(), resource.to_string()),
            ("role".into(), whose.unwrap_or(&user).to_owned()),
            ("privilege".into(), privilege.clone()),
        ],
        // Conjur's text has a trailing space, and collectors match it.
        format!("{user} successfully checked if {who} can {privilege} {resource} "),
        format!("{user} failed to check if {who} can {privilege} {resource}"),
    );
    if privilege.is_empty() {
        return Err(ApiError::InvalidArgument("privilege".to_owned()));
    }
    let allowed = call.with_view(|view, caller| {
        let role =
            authorize::effective_role(view.state, caller.as_subject(), requested_role.as_deref())?;
        authorize::require_visible(view.state, caller.as_subject(), &resource)?;
        Ok(rbac::is_allowed(view.state, role.subject(), &privilege, &resource))
    })?;
    if allowed {
        Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
    } else {
        // "No" is a valid result, but Conjur records it as a failure.
        call.audit_reason = Some("".into());
        Err(ApiError::Empty(StatusCode::NOT_FOUND))
    }
}
