//! `POST /secrets/{account}/variable/{id}?expirations`: marks a value as due for rotation.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::types::id::ResourceKind;
use http::StatusCode;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let resource = call.id()?;
    let user = call.user();
    let (did, tried) =
        (format!("{user} updated {resource}"), format!("{user} tried to update {resource}"));
    call.add_audit_event(
        "update",
        "update",
        vec![("resource".into(), resource.to_string())],
        did,
        tried,
    );
    if resource.kind() != ResourceKind::Variable {
        return Err(ApiError::Unprocessable("Invalid secret kind".to_owned()));
    }
    let permit = call
        .check_write(|view, caller| {
            authorize::require_privilege(view.state, caller.as_subject(), "update", &resource)
        })
        .await?;
    let id = call.command_id(&[0; 32])?;
    let actor = Actor::Role(permit.role().clone());
    call.propose(id, actor, Command::ExpireSecret { resource }).await??;
    Ok(ApiResponse::empty(StatusCode::CREATED))
}
