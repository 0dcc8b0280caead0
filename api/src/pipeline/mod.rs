//! The steps that every request goes through, whatever its protocol.
//!
//! ```text
//! limits → barrier → view → caller → handler (permission, then work) → audit → response
//! ```
//! A request repeats the steps from the barrier on if it has waited for a change, or has deferred its barrier in vain.
//! No response is sent before its audit records are in the spool; when they cannot be written, the response is 503.

mod at_edge;
mod audit;
mod caller;
mod edge_stream;
mod entry;
mod stream;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use axum::body::Body;
use futures::FutureExt as _;
use http::header::{AUTHORIZATION, HOST, HeaderName};
use http::{Response, StatusCode};
use tokio::time::Instant;

pub(crate) use self::entry::Entry;
use self::stream::Stream;
use conclave_api_core::audit::SpoolError;
use conclave_api_core::blocking::{off_runtime_if_many, polled_off_runtime};
use conclave_api_core::error::ApiError;
use conclave_api_core::http::limits::{URI_BYTES_MAX, discard_body};
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::request::route_info::{Access, Auth};
use conclave_api_core::request::run_to_end::{Cancellation, RunToEnd};
use conclave_authn::Registry;

use crate::dynamic::delivery;
use crate::events::edge_feed::EdgeFeed;
use crate::events::feed::Feed;
use crate::protocols::protocol::{Handler, Route};

/// Handles a request. Also returns the newest log index that the response depends on.
pub(crate) async fn run(
    mut call: Box<RequestContext>,
    entry: Entry,
    logins: &Arc<Registry>,
) -> (Response<Body>, u64) {
    if let Err(error) = admit(&mut call, entry) {
        count(&call, error.status());
        return (entry.route.protocol.error_response(&call, error), 0);
    }
    if matches!(entry.route.access, Access::Read | Access::Scan | Access::Watch) {
        let mut credential = None;
        let (mut response, index) = respond(&mut call, entry, &mut credential, logins).await;
        // A handler asks for a stream by leaving a feed in the request.
        if entry.route.access == Access::Watch
            && let Some(credential) = credential.filter(|_| response.status().is_success())
        {
            let logins = Arc::clone(logins);
            if let Some(feed) = call.extensions.remove::<Feed>() {
                Stream { call, entry, credential, logins, feed }.start(&mut response);
            } else if let Some(feed) = call.extensions.remove::<EdgeFeed>() {
                Stream { call, entry, credential, logins, feed }.start(&mut response);
            }
        }
        return (response, index);
    }
    // A change is finished and recorded even if the client disconnects.
    let cancellation = call.progress.cancellation.insert(Cancellation::default()).clone();
    let logins = Arc::clone(logins);
    RunToEnd::new(cancellation, async move { respond(&mut call, entry, &mut None, &logins).await })
        .await
}

/// Refuses what this node has no room for. These refusals are not audited, since that needs room too.
fn admit(call: &mut RequestContext, entry: Entry) -> Result<(), ApiError> {
    call.progress.permit = Some(call.services.capacity.start_request(call.client())?);
    match call.services.spool.check() {
        // A full disk must not hide the node's status.
        Err(SpoolError::DiskFull) if call.method.is_safe() && !needs_credential(entry) => {}
        Err(error) => return Err(ApiError::unavailable(error.to_string())),
        Ok(()) => {}
    }
    if entry.uri_bytes > URI_BYTES_MAX {
        return Err(ApiError::UriTooLong { bytes: entry.uri_bytes, bytes_max: URI_BYTES_MAX });
    }
    Ok(())
}

fn count(call: &RequestContext, status: StatusCode) {
    let (services, mut client) = (&call.services, call.client());
    // The name in a failed login can be somebody else's, or even a password.
    client.role.take_if(|role| {
        call.principal.is_none()
            && (status.is_client_error()
                || services.state.read(|view| view.state.role(role).is_none()))
    });
    let is_refused =
        matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
    services.capacity.activity.add(client, is_refused, services.clock.now());
}

fn needs_credential(entry: Entry) -> bool {
    matches!(entry.auth, Auth::Optional | Auth::Token)
}

async fn respond(
    call: &mut RequestContext,
    entry: Entry,
    credential: &mut Option<Credential>,
    logins: &Registry,
) -> (Response<Body>, u64) {
    // A handler that panics has perhaps changed something, so this is recorded too.
    let is_edge = call.services.is_edge();
    let mut outcome = AssertUnwindSafe(serve(call, entry, credential, logins, is_edge))
        .catch_unwind()
        .await
        .unwrap_or_else(|_panic| Err(ApiError::Internal("the request handler panicked".into())));
    if is_edge && call.principal.is_some() {
        outcome = at_edge::confine(call, outcome);
    }
    call.release_view();
    if let Some(unread) = call.body.take() {
        if http_body::Body::size_hint(&unread).lower() > 0 {
            call.unread.add_body();
        }
        discard_body(unread, &call.headers).await;
    }
    let records = audit::records(call, entry, outcome.as_ref().err());
    let outcome = match call.services.spool.append(&records).await {
        Ok(()) => outcome,
        // Without an audit record the client must not learn the outcome.
        Err(error) => check_in_service(call).and(Err(ApiError::unavailable(error.to_string()))),
    };
    off_runtime_if_many(records.len(), || drop(records));
    let mut response = match outcome {
        Ok(response) => {
            delivery::confirm(call);
            call.with_warnings(response).into_response()
        }
        Err(error) => {
            if let ApiError::Internal(text) = &error {
                tracing::error!(error = %text, request_id = %call.request_id, "http.fault");
            }
            entry.route.protocol.error_response(call, error)
        }
    };
    count(call, response.status());
    entry.protocol.add_headers(call, &mut response);
    (response, call.log_index)
}

async fn serve(
    call: &mut RequestContext,
    entry: Entry,
    credential: &mut Option<Credential>,
    logins: &Registry,
    is_edge: bool,
) -> Result<ApiResponse, ApiError> {
    check_request(call)?;
    if is_edge {
        at_edge::check_route(call)?;
    }
    if needs_credential(entry) {
        *credential = caller::find_credential(call, entry).await?;
    }
    caller::establish(call, entry, credential.as_ref(), logins).await?;
    if call.principal.is_some() && call.services.capacity.is_contended() {
        call.progress.permit = None;
        call.progress.permit = Some(call.services.capacity.start_request(call.client())?);
    }
    let mut outcome = handle(call, entry.route, logins).await;
    if call.begin_retry() {
        let retry = async {
            caller::establish(call, entry, credential.as_ref(), logins).await?;
            handle(call, entry.route, logins).await
        };
        let retried = retry.await;
        outcome = call.end_retry(retried);
    }
    let mut response = outcome?;
    if call.end_waiting() {
        // What was true before the wait no longer counts, so the first response is discarded.
        call.audit_events.clear();
        check_in_service(call)?;
        call.now = call.services.clock.now();
        call.deadline = Instant::now() + call.services.settings().request_time_max;
        if credential.is_some() {
            caller::establish(call, entry, credential.as_ref(), logins).await?;
        }
        response = handle(call, entry.route, logins).await?;
    }
    if entry.route.access == Access::Write {
        // Its change is made, so it must not fail now.
        return Ok(response);
    }
    check_in_service(call)?;
    call.hold_response(response.body).map(|body| ApiResponse { body, ..response })
}

fn check_request(call: &RequestContext) -> Result<(), ApiError> {
    // With two values, a proxy in front might use the other one.
    let is_sent_twice = |name: HeaderName| call.headers.get_all(name).iter().nth(1).is_some();
    if is_sent_twice(AUTHORIZATION) || is_sent_twice(HOST) {
        return Err(ApiError::Empty(StatusCode::BAD_REQUEST));
    }
    check_in_service(call)?;
    call.query.check_size().map_err(ApiError::BadRequest)
}

/// An outage can begin at any time, so this is checked again after a wait and before data is returned.
fn check_in_service(call: &RequestContext) -> Result<(), ApiError> {
    if call.route.is_status() { Ok(()) } else { call.services.check_in_service() }
}

/// Runs the handler within the limits of its route.
async fn handle(
    call: &mut RequestContext,
    route: &Route,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    if route.access == Access::Write {
        call.services.check_takes_writes()?;
    }
    let _turn = if route.access == Access::Scan { Some(call.scan_turn().await?) } else { None };
    let deadline = call.deadline;
    let future = match route.handler {
        Handler::Plain(handler) => handler(call),
        Handler::WithAuthenticators(handler) => handler(call, logins),
    };
    let outcome = match route.access {
        // A committed write must not be recorded as failed, so writes limit their own time.
        Access::Write | Access::Watch => return future.await,
        Access::Read | Access::ExternalEffect => tokio::time::timeout_at(deadline, future).await,
        Access::Scan => tokio::time::timeout_at(deadline, polled_off_runtime(future)).await,
    };
    outcome.unwrap_or_else(|_elapsed| Err(ApiError::unavailable("the request timed out")))
}
