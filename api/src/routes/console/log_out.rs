//! `DELETE /ui/session` removes the cookie, and ends its copies on all nodes if a leader is reachable.

use std::time::Duration;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::console::session::{Session, set_cookie};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::console::ConsoleLogOut;
use http::header::SET_COOKIE;
use tokio::time::Instant;

use super::session::require_page;
use crate::routes::authn::session_key::revoke;

/// How long somebody who wants to leave waits for a leader.
const WAIT_MAX: Duration = Duration::from_secs(3);

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    require_page(call)?;
    let cipher = call.services.cipher()?;
    let mut reason = None;
    if let Some(session) = Session::read(&cipher, &call.headers, call.now) {
        call.deadline = call.deadline.min(Instant::now() + WAIT_MAX);
        reason = revoke(call, &session).await.err().map(|error| error.reason().into_owned());
        let limit = if reason.is_some() { ", in the browser only" } else { "" };
        call.audit_events.push(AuditEvent {
            message_id: "authn",
            operation: "logout".into(),
            success_message: format!("{} logged out of the console{limit}", session.role),
            subject: vec![("role".into(), session.role.clone())],
            user: Some(session.role),
            ..AuditEvent::default()
        });
    }
    let mut response = ApiResponse::json(&ConsoleLogOut { is_recorded: reason.is_none(), reason });
    let removed = set_cookie(&cipher, Session::COOKIE, "", 0);
    response.headers.extend(removed.map(|cookie| (SET_COOKIE, cookie)));
    Ok(response)
}
