//! `GET /roles/{account}/{kind}/{id}`: shows one role with its members.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::{documents, json};

use super::add_audit_event;

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = add_audit_event(call, "role", "get")?;
    let body = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        documents::role(view.state, caller.as_subject(), &role)
            .map(|document| json::to_vec(&document))
            .ok_or_else(|| ApiError::not_found(&role))
    })?;
    Ok(ApiResponse::json_bytes(body))
}
