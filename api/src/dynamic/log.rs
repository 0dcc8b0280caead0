//! Commits a change of leases, and waits for the leader to act on it.

use std::time::Duration;

use conclave_api_core::credentials::random::unique_id;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::ReadError;
use conclave_api_core::rehearsal;
use conclave_api_core::request::consistency::LEASE_WAIT_MAX;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::lease::LeaseCommand;
use conclave_domain::model::outcome::Reply;
use conclave_domain::model::records::RequestId;
use conclave_domain::state::State;
use tokio::time::Instant;

/// A wait ends this long before the request times out, so that the client gets the specific error.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);

/// Proposes a command as the caller. If it succeeds, the request's view contains it.
pub(super) async fn commit(
    call: &mut RequestContext,
    command: LeaseCommand,
) -> Result<Reply, ApiError> {
    // The lease job is suspended, so the request would wait in vain.
    rehearsal::ensure_inactive("databases")?;
    let actor = Actor::Role(call.caller()?.role.clone());
    let command = Command::Lease { now: call.services.lease_port()?.now(), command };
    // An idempotency key does not apply: a request can have several commands, and a retry needs a new lease.
    let request_id = RequestId(unique_id()?);
    let deadline = call.deadline;
    call.deadline = deadline.min(Instant::now() + LEASE_WAIT_MAX);
    let reply = call.propose(request_id, actor, command).await;
    call.deadline = deadline;
    if matches!(reply, Ok(Ok(_))) {
        call.wait_for_index(call.log_index).await?;
    }
    reply
}

/// Checks the state after every log entry. Returns `false` if the time is up first.
pub(super) async fn wait_until(
    call: &mut RequestContext,
    time_max: Duration,
    mut is_done: impl FnMut(&State) -> bool,
) -> Result<bool, ApiError> {
    let deadline = (call.deadline - RESPONSE_MARGIN).min(Instant::now() + time_max);
    call.release_view();
    while !is_done(call.version().view().state) {
        let remaining = deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            return Ok(false);
        }
        match call.services.proposer.wait_applied(call.log_index + 1, remaining).await {
            Ok(()) | Err(ReadError::NotCaughtUp) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(true)
}
