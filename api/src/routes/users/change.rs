//! `PATCH /users/{account}/{id}` and `PATCH /hosts/{account}/{id}`: disable or enable a user or host.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::users::{UserChange, UserStatus};
use conclave_domain::model::annotation;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::allows_no_address;
use conclave_domain::model::user::{UserAction, UserCommand};
use conclave_domain::rules::user::authorize_disabling;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceKind, RoleId};

use super::{add_audit_event, named_user, suggestions};

const BODY_BYTES_MAX: usize = 1024;

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = named_user(call)?;
    set_disabled(call, user).await
}

pub(crate) async fn update_host(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    call.params.kind = Some(ResourceKind::Host);
    let host = call.id()?;
    set_disabled(call, host).await
}

async fn set_disabled(call: &mut RequestContext, role: RoleId) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let UserChange { disabled } = call.parse_json(&body).map_err(|error| {
        ApiError::InvalidArgument(format!(
            "the request body is invalid: {error}; send a JSON object in which 'disabled' is true or false"
        ))
    })?;
    let (operation, did) = if disabled { ("disable", "disabled") } else { ("enable", "enabled") };
    add_audit_event(call, &role, operation, (did, operation));
    let disabled_by_policy = call
        .check_write(|view, caller| {
            let credential = match authorize_disabling(view.state, caller.as_subject(), &role) {
                Err(Rejection::NotFound { .. }) => {
                    return Err(suggestions::not_found(view.state, caller.as_subject(), &role));
                }
                decision => decision?,
            };
            let by_policy = allows_no_address(&credential.restricted_to);
            if by_policy && !disabled {
                return Err(stays_disabled(view.state, &role));
            }
            Ok(by_policy)
        })
        .await?;
    let status = UserStatus { role: role.to_text(), disabled, disabled_by_policy };
    let (id, actor) = (call.command_id(&[0; 32])?, Actor::Role(call.caller()?.role.clone()));
    let command = UserCommand { user: role, action: UserAction::SetDisabled(disabled) };
    call.propose(id, actor, Command::User(command)).await??;
    Ok(ApiResponse::json(&status))
}

fn stays_disabled(state: &State, role: &RoleId) -> ApiError {
    let mark = state.annotation(role, annotation::SYNC_DISABLED);
    let cause = if mark.is_some_and(|mark| mark.value == "true") {
        "LDAP Sync has disabled it; restore or enable its entry in the directory, and run the sync first"
    } else {
        "its restricted_to allows no address; change that with `conclave policy update` first"
    };
    ApiError::Unprocessable(format!("cannot enable {role}, because {cause}"))
}
