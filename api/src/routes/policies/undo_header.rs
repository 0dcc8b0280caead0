//! Tells the client of a change which entry to undo. The body stays as Conjur defines it.

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_domain::journal::{Archive, Summary};
use conclave_domain::model::records::RequestId;
use http::HeaderName;

const UNDO_HEADER: HeaderName = HeaderName::from_static("x-conclave-undo");

/// Adds the header if the change has deleted something.
pub(crate) async fn add(
    call: &mut RequestContext,
    command: &RequestId,
    response: ApiResponse,
) -> ApiResponse {
    with_header(response, summary(call, command).await.filter(|summary| summary.removed > 0))
}

/// Adds the header whatever the change has done.
pub(crate) async fn add_always(
    call: &mut RequestContext,
    command: &RequestId,
    response: ApiResponse,
) -> ApiResponse {
    with_header(response, summary(call, command).await)
}

/// The change has succeeded, so an error only omits the header.
fn with_header(response: ApiResponse, summary: Option<Summary>) -> ApiResponse {
    match summary.filter(|summary| summary.is_reversible) {
        Some(summary) => response.header(UNDO_HEADER, summary.index.0.into()),
        None => response,
    }
}

/// A command that was proposed twice took effect at the index of its stored reply, not at that of the last attempt.
async fn summary(call: &mut RequestContext, command: &RequestId) -> Option<Summary> {
    call.wait_for_index(call.log_index).await.ok()?;
    let found = call.with_unauthenticated_view(|view| {
        Ok(view
            .state
            .stored_reply(command)
            .and_then(|reply| view.journal().summary(reply.index).ok()?))
    });
    found.ok()?.filter(|summary| summary.request_id == command.0)
}
