//! Names the path and its variables in the audit records of a refused request.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::rules::kv;
use http::StatusCode;

use super::target::Target;

/// Most variables that get a record. Any role can cause these records.
const RECORDS_MAX: usize = 16;

/// Without this, a search for a variable would miss the attempts of roles that cannot see it.
pub(super) fn record(
    call: &mut RequestContext,
    target: &Target,
    verb: &str,
    outcome: Result<ApiResponse, ApiError>,
) -> Result<ApiResponse, ApiError> {
    let status = outcome.as_ref().map_or_else(ApiError::status, |response| response.status);
    let names_variable =
        |event: &AuditEvent| event.subject.iter().any(|(name, _)| name == "resource");
    let Ok(path) = target.path() else { return outcome };
    if ![StatusCode::FORBIDDEN, StatusCode::NOT_FOUND].contains(&status)
        || call.audit_events.iter().any(names_variable)
    {
        return outcome;
    }
    if call.audit_events.is_empty() {
        let tried = format!("{} tried to {verb} the path {}", call.user(), path.as_str());
        let (route, subject) = (call.route, vec![("path".into(), call.path.clone())]);
        call.add_audit_event(route.message_id, route.operation, subject, String::new(), tried);
    }
    let Some(mut event) = call.audit_events.pop() else { return outcome };
    event.subject.push(("kv_path".into(), path.as_str().to_owned()));
    let version = call.version();
    for (_, id, ..) in kv::keys(version.view().state, path).take(RECORDS_MAX) {
        let mut event = event.clone();
        event.subject.push(("resource".into(), id.to_text()));
        event.failure_message.extend([", which contains ", &id.to_text()]);
        call.audit_events.push(event);
    }
    if call.audit_events.is_empty() {
        call.audit_events.push(event);
    }
    outcome
}
