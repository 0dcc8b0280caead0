//! `POST /requests/{account}`, and `POST /requests/{account}/{id}/deny` and `end`.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::requests::{AccessRequestDocument, NewAccessRequest, RequestDenial};
use conclave_domain::model::access_request::{
    AccessCommand, RequestKey, RequestNumber, TemporaryKey, Terms,
};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::records::RequestId;
use conclave_domain::rules::access_request::authorize;
use conclave_domain::types::id::{Id, ResourceKind};
use http::StatusCode;

use super::approvers;
use super::document::{describe, find, named};

const BODY_BYTES_MAX: usize = 16 << 10;

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let NewAccessRequest { group, ttl, reason, member } = call.parse_json(&body).map_err(|error| {
        ApiError::InvalidArgument(format!(
            "the request body is invalid: {error}; send a JSON object with 'group', 'ttl' in seconds, and 'reason'"
        ))
    })?;
    let (account, user, is_grant) = (call.account()?.clone(), call.user(), member.is_some());
    let group = Id::new(account.clone(), ResourceKind::Group, &group)?;
    let member = member.map(|text| Id::parse(&text, Some(&account))).transpose()?;
    let member = member.unwrap_or(call.caller()?.role.clone());
    let (operation, did, tried) =
        if is_grant { ("grant", "granted", "grant") } else { ("create", "requested", "request") };
    let what = format!("a temporary membership of {member} in {group} for {ttl} seconds");
    call.audit_events.push(AuditEvent {
        message_id: "request",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("role".into(), group.to_text()), ("member".into(), member.to_text())],
        is_notice: true,
        success_message: format!("{user} {did} {what}: {reason:?}"),
        failure_message: format!("{user} failed to {tried} {what}"),
        ..AuditEvent::default()
    });
    let id = call.command_id(&[0; 32])?;
    // Without a key, a requester could search for other terms with the number of a request that has been reviewed.
    let tag = call.services.cipher()?.hmac_tag("request number", &[&id.0]);
    let number = RequestNumber(std::array::from_fn(|at| tag[at]));
    let (key, terms) = (
        RequestKey { account, number },
        Terms { key: TemporaryKey { group, member }, ttl_seconds: ttl, reason },
    );
    let command = if is_grant { AccessCommand::Grant } else { AccessCommand::Request };
    let mut document = commit(call, id, &key, command(key.clone(), terms)).await?;
    let version = call.version();
    let state = version.view().state;
    document.possible_approvers =
        state.access_requests().get(&key).and_then(|one| approvers::possible(state, one, call.now));
    if let Some(event) = call.audit_events.first_mut() {
        event.subject.push(("request".into(), document.id.clone()));
        event.success_message.extend([" (request ", &document.id, ")"]);
        event.is_warning = !is_grant && document.started_at.is_some();
        if event.is_warning {
            event.success_message.push_str("; it has started without approval");
        }
    }
    Ok(ApiResponse::json(&document).status(StatusCode::CREATED))
}

pub(crate) async fn deny(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = named(call, "deny", "denied")?;
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let RequestDenial { reason } = if body.trim_ascii().is_empty() {
        RequestDenial::default()
    } else {
        call.parse_json(&body).map_err(|error| {
            ApiError::InvalidArgument(format!(
                "the request body is invalid: {error}; send a JSON object with 'reason', or no body"
            ))
        })?
    };
    if reason.trim().is_empty() {
        return change(call, &key, AccessCommand::Deny(key.clone())).await;
    }
    let quoted = format!(": {reason:?}");
    let response = change(call, &key, AccessCommand::DenyWithReason(key.clone(), reason)).await?;
    if let Some(event) = call.audit_events.first_mut() {
        event.success_message.push_str(&quoted);
    }
    Ok(response)
}

pub(crate) async fn end(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let key = named(call, "end", "ended")?;
    change(call, &key, AccessCommand::End(key.clone())).await
}

async fn change(
    call: &mut RequestContext,
    key: &RequestKey,
    command: AccessCommand,
) -> Result<ApiResponse, ApiError> {
    audit_membership(call, key).await?;
    let id = call.command_id(&[0; 32])?;
    Ok(ApiResponse::json(&commit(call, id, key, command).await?))
}

/// Adds the group and the member to the audit event, if the caller can see the request.
pub(super) async fn audit_membership(
    call: &mut RequestContext,
    key: &RequestKey,
) -> Result<(), ApiError> {
    let TemporaryKey { group, member } = call
        .check_write(|view, caller| {
            Ok(find(view.state, caller.as_subject(), key)?.terms.key.clone())
        })
        .await?;
    if let Some(event) = call.audit_events.first_mut() {
        event.success_message.extend([" of ", &member.to_text(), " for ", &group.to_text()]);
        event
            .subject
            .extend([("role".into(), group.to_text()), ("member".into(), member.to_text())]);
    }
    Ok(())
}

/// The log checks all rules. The caller may have lost sight of the request by ending it, so that is not checked again.
pub(super) async fn commit(
    call: &mut RequestContext,
    id: RequestId,
    key: &RequestKey,
    command: AccessCommand,
) -> Result<AccessRequestDocument, ApiError> {
    let (caller, now) = (call.caller()?.clone(), call.now);
    call.check_write(|view, caller| Ok(authorize(view.state, caller.as_subject(), &command, now)?))
        .await?;
    call.propose(id, Actor::Role(caller.role.clone()), Command::Access(command)).await??;
    call.wait_for_index(call.log_index).await?;
    let version = call.version();
    let state = version.view().state;
    let request = state.access_requests().get(key).ok_or_else(|| {
        ApiError::AlreadyApplied(format!(
            "the change was applied, but the request {} no longer exists",
            key.number
        ))
    })?;
    Ok(describe(state, caller.as_subject(), (key, request), call.now))
}
