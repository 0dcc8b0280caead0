//! `POST /roles/{account}/{kind}/{id}?members&member=F`: grants a role outside of policies.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::MembershipKey;
use http::StatusCode;

use super::{add_change_event, parse_member};
use crate::policy_load::plan::check_group_depth;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let role = call.id()?;
    add_change_event(call, &role, "add");
    let member = parse_member(call, &role)?;
    let depth_max = call.services.settings().group_depth_max;
    let (caller, present) = call
        .check_write(|view, caller| {
            authorize::require_visible(view.state, caller.as_subject(), &role)?;
            if !rbac::may_change_members(view.state, caller.as_subject(), "create", &role) {
                return Err(ApiError::FORBIDDEN);
            }
            if view.state.role(&member).is_none() {
                return Err(ApiError::not_found(&member));
            }
            let key =
                MembershipKey { role: role.clone(), member: member.clone(), ownership: false };
            let added =
                Event::MembershipAdded { key: key.clone(), admin_option: false, policy: None };
            check_group_depth(view.state, &[added], depth_max)?;
            Ok((caller.role.clone(), view.state.membership(&key).is_some()))
        })
        .await?;
    let id = call.command_id(&[0; 32])?;
    call.propose(id, Actor::Role(caller), Command::AddMember { role, member }).await??;
    if present {
        // Conjur records only changes, but here every decision is recorded.
        for event in &mut call.audit_events {
            event.success_message.push_str(" (already a member)");
        }
    }
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
