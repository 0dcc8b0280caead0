//! `DELETE /roles/{account}/{kind}/{id}?members&member=F`: revokes a role outside of policies.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::MembershipKey;
use http::StatusCode;

use super::{add_change_event, parse_member};

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = call.id()?;
    add_change_event(call, &role, "remove");
    let member = parse_member(call, &role)?;
    let caller = call
        .check_write(|view, caller| {
            authorize::require_visible(view.state, caller.as_subject(), &role)?;
            if !rbac::may_change_members(view.state, caller.as_subject(), "update", &role) {
                return Err(ApiError::FORBIDDEN);
            }
            let key =
                MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
            match view.state.membership(&key) {
                Some(_) => Ok(caller.role.clone()),
                None => Err(ApiError::not_found(&member)),
            }
        })
        .await?;
    let id = call.command_id(&[0; 32])?;
    call.propose(id, Actor::Role(caller), Command::RemoveMember { role, member }).await??;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
