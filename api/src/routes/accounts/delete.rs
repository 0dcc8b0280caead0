//! `DELETE /accounts/{account}`: deletes an account and everything in it.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use http::StatusCode;

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    super::add_audit_event(call, "remove", Some(account.as_str()));
    let missing = || ApiError::AccountMissing { account: account.to_string() };
    call.check_write(|view, caller| {
        super::require_privilege(view.state, caller.as_subject(), "update")?;
        match view.state.account(&account) {
            Some(_) if !account.is_internal() => Ok(()),
            _ => Err(missing()),
        }
    })
    .await?;
    let id = call.command_id(&[0; 32])?;
    let actor = Actor::Role(call.caller()?.role.clone());
    let command = Command::DeleteAccount { account: account.clone() };
    match call.propose(id, actor, command).await? {
        Ok(_done) => Ok(ApiResponse::empty(StatusCode::NO_CONTENT)),
        Err(Rejection::NotFound { .. }) => Err(missing()),
        Err(rejection) => Err(rejection.into()),
    }
}
