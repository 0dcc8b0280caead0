//! Finds the authenticator that a path names.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::authenticator_names::webservice;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::types::id::ResourceId;

/// The ID of its webservice, which may not exist. It also adds the audit event.
pub(super) fn named(
    call: &mut RequestContext,
    operation: &'static str,
    (did, tried): (&str, &str),
) -> Result<ResourceId, ApiError> {
    let (authenticator, service) =
        (call.params.authenticator.as_deref().unwrap_or_default(), call.params.service.as_deref());
    let id = webservice(call.account()?, authenticator, service).ok_or(ApiError::NOT_FOUND)?;
    let user = call.user();
    call.audit_events.push(AuditEvent {
        message_id: "identity",
        operation: operation.into(),
        user: Some(user.clone()),
        subject: vec![("resource".into(), id.to_text())],
        is_notice: !call.method.is_safe(),
        success_message: format!("{user} {did} of {id}"),
        failure_message: format!("{user} failed to {tried} of {id}"),
        ..AuditEvent::default()
    });
    Ok(id)
}
