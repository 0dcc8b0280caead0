//! `PATCH /users/{account}/{id}`: disables or enables a user.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::users::{UserChange, UserStatus};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::allows_no_address;
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::rules::user::authorize_change;

use super::{add_audit_event, named_user};

const BODY_BYTES_MAX: usize = 1024;

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = named_user(call)?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let UserChange { disabled } = call.parse_json(&body).map_err(|error| {
        ApiError::InvalidArgument(format!(
            "the request body is invalid: {error}; send a JSON object in which 'disabled' is true or false"
        ))
    })?;
    let (operation, did) = if disabled { ("disable", "disabled") } else { ("enable", "enabled") };
    add_audit_event(call, &user, operation, (did, operation));
    let disabled_by_policy = call
        .check_write(|view, caller| {
            let credential = authorize_change(view.state, caller.as_subject(), &user)?;
            Ok(allows_no_address(&credential.restricted_to))
        })
        .await?;
    let status = UserStatus { role: user.to_text(), disabled, disabled_by_policy };
    let (id, actor) = (call.command_id(&[0; 32])?, Actor::Role(call.caller()?.role.clone()));
    let command = UserCommand { user, action: UserAction::SetDisabled(disabled) };
    call.propose(id, actor, Command::User(command)).await??;
    Ok(ApiResponse::json(&status))
}
