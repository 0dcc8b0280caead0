//! `/groups/{account}/{id}/members…`: adds and removes members of a group, outside of policies.

use conclave_api_core::error::{ApiError, record_missing};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::v2::Member;
use conclave_domain::access::rbac::{self, root_policy};
use conclave_domain::model::event::Event;
use conclave_domain::model::records::MembershipKey;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};
use http::StatusCode;

use super::branches::branch_not_found;
use super::{
    PlannedChange, invalid_parameter, is_role_visible, names, plan_and_commit, read_fields,
    record_not_found, reject_unknown_names, require_fields, response, start_audited, string_field,
    unexpected, unprocessable,
};

/// Kinds of roles that can be members.
const MEMBERS: [ResourceKind; 3] = [ResourceKind::User, ResourceKind::Host, ResourceKind::Group];

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "membership", "create", "created", "member")?;
    let account = call.account()?.clone();
    let tail = call.params.identifier.clone().unwrap_or_default();
    let group = group(&account, tail.strip_suffix("/members").ok_or(ApiError::NOT_FOUND)?)?;
    let (object, digest) = read_fields(call).await?;
    reject_unknown_names(names(&object), &["kind", "id"], unexpected)?;
    require_fields(&object, &["kind", "id"])?;
    let kind = string_field(&object, "kind")?.unwrap_or_default();
    let named = string_field(&object, "id")?.unwrap_or_default();
    let member = member(&account, kind, named)?;
    describe_audit_event(call, &group, &member);
    if member == group {
        return Err(invalid_parameter("id", "a group cannot be a member of itself"));
    }
    let key = MembershipKey { role: group.clone(), member: member.clone(), ownership: false };
    let branch = branch(&group);
    plan_and_commit(call, &account, &digest, |view, caller| {
        let state = view.state;
        if !rbac::is_allowed(state, caller.as_subject(), "create", &branch) {
            return Err(branch_not_found(&branch));
        }
        if state.role(&group).is_none() {
            return Err(record_not_found("group", &account, group.identifier()));
        }
        require_visible_member(state, caller.as_subject(), &member)?;
        if state.membership(&key).is_some() {
            return Err(ApiError::V2(
                StatusCode::CONFLICT,
                format!(
                    "CONJ00180W '{}' (kind='{}') is already a member of '{group}'",
                    member.identifier(),
                    member.kind()
                ),
            ));
        }
        let added = Event::MembershipAdded { key: key.clone(), admin_option: false, policy: None };
        Ok(PlannedChange::new("create", &branch, vec![added]))
    })
    .await?;
    Ok(response(StatusCode::CREATED, &Member { id: named.to_owned(), kind: kind.to_owned() }))
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    start_audited(call, "membership", "delete", "deleted", "member")?;
    let account = call.account()?.clone();
    let tail = call.params.identifier.clone().unwrap_or_default();
    let positions = MEMBERS.iter().filter_map(|kind| {
        let middle = format!("/members/{kind}/");
        tail.find(&middle).map(|at| (at, kind, at + middle.len()))
    });
    let (at, kind, after) = positions.min().ok_or(ApiError::NOT_FOUND)?;
    let group = group(&account, &tail[..at])?;
    let member = member(&account, kind.as_str(), &tail[after..])?;
    describe_audit_event(call, &group, &member);
    let key = MembershipKey { role: group.clone(), member: member.clone(), ownership: false };
    let branch = branch(&group);
    plan_and_commit(call, &account, &[0; 32], |view, caller| {
        let state = view.state;
        if !rbac::is_allowed(state, caller.as_subject(), "update", &branch) {
            return Err(branch_not_found(&branch));
        }
        if state.role(&group).is_none() {
            return Err(record_not_found("group", &account, group.identifier()));
        }
        if state.membership(&key).is_none() {
            require_visible_member(state, caller.as_subject(), &member)?;
            return Err(ApiError::V2(
                StatusCode::NOT_FOUND,
                format!(
                    "CONJ00181W '{}' (kind='{}') is not a member of '{group}'",
                    member.identifier(),
                    member.kind()
                ),
            ));
        }
        let removed = Event::MembershipRemoved { key: key.clone() };
        Ok(PlannedChange::new("update", &branch, vec![removed]))
    })
    .await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

fn require_visible_member(
    state: &State,
    caller: rbac::Subject<'_>,
    member: &RoleId,
) -> Result<(), ApiError> {
    if is_role_visible(state, caller, member) {
        return Ok(());
    }
    Err(unprocessable(record_missing(
        member.kind().as_str(),
        member.account().as_str(),
        member.identifier(),
    )))
}

fn group(account: &AccountName, identifier: &str) -> Result<RoleId, ApiError> {
    let identifier = identifier.strip_prefix('/').unwrap_or(identifier);
    Id::new(account.clone(), ResourceKind::Group, identifier)
        .map_err(|_bad| record_not_found("group", account, identifier))
}

fn member(account: &AccountName, kind: &str, identifier: &str) -> Result<RoleId, ApiError> {
    let identifier = identifier.strip_prefix('/').unwrap_or(identifier);
    let kind = kind.parse::<ResourceKind>().ok().filter(|kind| MEMBERS.contains(kind));
    let kind = kind.ok_or_else(|| invalid_parameter("kind", "it must be user, host or group"))?;
    Id::new(account.clone(), kind, identifier)
        .map_err(|_bad| invalid_parameter("id", "it is empty or too long"))
}

/// The branch that contains a group.
fn branch(group: &RoleId) -> ResourceId {
    let above = group.identifier().rsplit_once('/').map(|(above, _)| above);
    let policy =
        above.and_then(|above| Id::new(group.account().clone(), ResourceKind::Policy, above).ok());
    policy.unwrap_or_else(|| root_policy(group.account()))
}

fn describe_audit_event(call: &mut RequestContext, group: &RoleId, member: &RoleId) {
    if let Some(event) = call.audit_events.first_mut() {
        event.subject.push(("role".into(), group.to_string()));
        event.subject.push(("member".into(), member.to_string()));
        for text in [&mut event.success_message, &mut event.failure_message] {
            *text = text.replacen("member with", &format!("member {member} of {group} with"), 1);
        }
    }
}
