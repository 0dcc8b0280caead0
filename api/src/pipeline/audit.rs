//! Turns the outcome of a request into audit records. A handler may describe its request; if it does not,
//! or is never reached, the request is described here.

use std::borrow::Cow;

use conclave_api_core::audit::{AuditEvent, Record};
use conclave_api_core::blocking::off_runtime_if_many;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::route_info::Auth;
use conclave_authn::UNKNOWN_ROLE;

use super::entry::Entry;
use crate::router::redact_path;

/// The records of a request that has ended with this error, or with success.
pub(super) fn records(
    call: &mut RequestContext,
    entry: Entry,
    error: Option<&ApiError>,
) -> Vec<Record> {
    let tolerated = call.progress.tolerated_refusal.take();
    let error = error.or(tolerated.as_ref());
    let mut events = std::mem::take(&mut call.audit_events);
    if events.is_empty() {
        events.extend(default_event(call, entry, error));
    }
    let reason = error.map(|error| {
        call.audit_reason.take().unwrap_or_else(|| error.reason().into_owned().into())
    });
    let account = call.params.account.as_ref();
    let ip = call.client_ip.to_string();
    let records = events.into_iter().map(|mut event| {
        if call.progress.is_from_console {
            event.authenticator.get_or_insert_with(|| "console".to_owned());
        }
        // An account's audit trail shows the records that name it, also those about foreign callers.
        if let Some(account) = account.filter(|account| !event.concerns(account)) {
            event.subject.push(("account".into(), account.to_string()));
        }
        event.into_record(call.now, &call.request_id, &ip, reason.as_deref())
    });
    off_runtime_if_many(records.len(), || records.collect())
}

fn default_event(
    call: &RequestContext,
    entry: Entry,
    error: Option<&ApiError>,
) -> Option<AuditEvent> {
    let is_recorded = match error {
        Some(ApiError::Credential { .. }) => true,
        Some(_) if entry.auth != Auth::Open && call.principal.is_none() => true,
        _ if entry.route.auth == Auth::Open => false,
        Some(_) => true,
        None => call.principal.is_some() && !call.progress.is_routine,
    };
    if !is_recorded {
        return None;
    }
    let subject = vec![(Cow::Borrowed("path"), redact_path(&call.path).to_owned())];
    let role = call.principal.as_ref().map(|caller| &caller.role);
    let user = role.or(call.progress.claimed_role.as_ref()).map(ToString::to_string);
    if user.is_none() && matches!(error, Some(ApiError::Credential { .. })) {
        return Some(AuditEvent {
            message_id: "authn",
            operation: "validate-token".into(),
            user: Some(UNKNOWN_ROLE.to_owned()),
            subject,
            failure_message: "failed to validate an access token".into(),
            ..AuditEvent::default()
        });
    }
    let (user, operation) = (user.unwrap_or_else(|| UNKNOWN_ROLE.to_owned()), call.route.operation);
    Some(AuditEvent {
        message_id: call.route.message_id,
        operation: operation.into(),
        subject,
        success_message: format!("{user} was allowed to {operation}"),
        failure_message: format!("{user} failed to {operation}"),
        user: Some(user),
        ..AuditEvent::default()
    })
}
