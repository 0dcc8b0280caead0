//! `GET /roles/{account}/{kind}/{id}`: shows one role with its members.

use super::add_audit_event;
use crate::error::ApiError;
use crate::request::authorize;
use crate::request::context::RequestContext;
use crate::request::response::ApiResponse;
use crate::wire::{documents, json};

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = add_audit_event(call, "role", "get")?;
    let body = call.with_view(|view, caller| {
        authorize::require_visible(view.state, caller.as_subject(), &role)?;
        documents::role(view.state, &role)
            .map(|document| json::to_vec(&document))
            .ok_or_else(|| ApiError::not_found(&role))
    })?;
    Ok(ApiResponse::json_bytes(body))
}
