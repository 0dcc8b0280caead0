//! Finds the request that a path names, and describes it to a caller.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::requests::AccessRequestDocument;
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::access_request::{AccessRequest, RequestKey, RequestNumber};
use conclave_domain::rules::access_request::{may_decide, may_end, may_see};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;

/// The key in the path. It also adds the audit event.
pub(super) fn named(
    call: &mut RequestContext,
    operation: &'static str,
    did: &str,
) -> Result<RequestKey, ApiError> {
    let (account, user) = (call.account()?.clone(), call.user());
    let text = format!("{:.100}", call.params.name.as_deref().unwrap_or_default());
    call.audit_events.push(AuditEvent {
        message_id: "request",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("request".into(), text.clone())],
        is_notice: !call.method.is_safe(),
        success_message: format!("{user} {did} the request {text}"),
        failure_message: format!("{user} failed to {operation} the request {text}"),
        ..AuditEvent::default()
    });
    let missing = || ApiError::RecordMissing {
        kind: "request".to_owned(),
        account: account.to_string(),
        identifier: text.clone(),
    };
    let number = RequestNumber::parse(&text).ok_or_else(missing)?;
    Ok(RequestKey { account, number })
}

pub(super) fn find<'a>(
    state: &'a State,
    viewer: Subject<'_>,
    key: &RequestKey,
) -> Result<&'a AccessRequest, ApiError> {
    let found = state.access_requests().get(key).filter(|request| may_see(state, viewer, request));
    found.ok_or_else(|| ApiError::RecordMissing {
        kind: "request".to_owned(),
        account: key.account.to_string(),
        identifier: key.number.to_string(),
    })
}

pub(super) fn describe(
    state: &State,
    viewer: Subject<'_>,
    (key, request): (&RequestKey, &AccessRequest),
    now: Timestamp,
) -> AccessRequestDocument {
    let (terms, closure) = (&request.terms, request.closure_at(now));
    let is_own = *viewer.role == terms.key.member;
    AccessRequestDocument {
        id: key.number.to_string(),
        status: request.status(now).to_owned(),
        group: terms.key.group.to_text(),
        member: terms.key.member.to_text(),
        ttl: terms.ttl_seconds,
        reason: terms.reason.clone(),
        created_at: whole_seconds(request.created_at),
        approvals_required: request.approvals_required,
        approvers: request.approvals.iter().map(|approval| approval.approver.to_text()).collect(),
        granted_by: request.granted_by.as_ref().map(RoleId::to_text),
        started_at: request.started_at.map(whole_seconds),
        expires_at: request.expires_at().map(whole_seconds),
        closed_at: closure.as_ref().map(|closure| whole_seconds(closure.at)),
        closed_by: closure.as_ref().and_then(|closure| closure.by.as_ref()).map(RoleId::to_text),
        denial_reason: state.denial_reason(key).map(str::to_owned),
        possible_approvers: None,
        can_decide: request.is_pending(now)
            && !is_own
            && may_decide(state, viewer, &terms.key.group),
        can_end: closure.is_none() && may_end(state, viewer, &terms.key),
    }
}
