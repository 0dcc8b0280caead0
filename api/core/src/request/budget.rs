//! Limits the work, the waiting and the output of one request.

use bytes::Bytes;
use conclave_domain::types::budget::Budget;
use serde::Serialize;
use tokio::time::Instant;

use crate::blocking::cancellable;
pub use crate::blocking::off_runtime;
use crate::capacity::{Lane, RESPONSE_BYTES_MAX, Share, response_too_large};
use crate::credentials::access_token::VerifiedToken;
use crate::error::ApiError;
use crate::ports::View;
use crate::request::context::RequestContext;
use crate::wire::json;

impl RequestContext {
    /// Counts the memory of a response until the client has received it.
    pub fn hold_response(&self, body: Bytes) -> Result<Bytes, ApiError> {
        self.services.capacity.hold_response(|| self.client(), body)
    }

    /// As [`RequestContext::with_view`], with a budget that is exhausted when the request times out.
    pub fn with_budget<R>(
        &mut self,
        work: impl FnOnce(&View<'_>, &VerifiedToken, Budget<'_>) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        let deadline = self.deadline;
        let is_late = || Instant::now() >= deadline;
        self.with_view(|view, caller| work(view, caller, Budget::until(&is_late)))
    }

    /// As [`RequestContext::with_budget`], for long work in a route that is not a scan as a whole.
    pub async fn scan<R>(
        &mut self,
        work: impl FnOnce(&View<'_>, &VerifiedToken, Budget<'_>) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        let _turn = self.scan_turn().await?;
        off_runtime(|| self.with_budget(work))
    }

    /// Runs a scan that stops when its request is dropped, which happens when the client of a read disconnects
    /// or the request times out. The scan keeps its place until it has stopped.
    pub async fn cancellable_scan<R: Send + 'static>(
        &mut self,
        lane: Lane,
        work: impl FnOnce(Budget<'_>) -> Result<R, ApiError> + Send + 'static,
    ) -> Result<R, ApiError> {
        let turn = self.turn_in(lane).await?;
        let outcome = cancellable(move |budget| {
            let _turn = turn;
            budget.check()?;
            work(budget)
        });
        outcome.await.map_err(|error| ApiError::Internal(format!("a scan failed: {error}")))?
    }

    /// Waits until this request is one of the few that may scan.
    pub async fn scan_turn(&mut self) -> Result<Share, ApiError> {
        self.turn_in(Lane::General).await
    }

    /// As [`RequestContext::scan_turn`], for any kind of scan.
    pub async fn turn_in(&mut self, lane: Lane) -> Result<Share, ApiError> {
        let turn = self.services.capacity.scans(lane).acquire(self.client());
        tokio::time::timeout_at(self.deadline, turn).await.ok().flatten().ok_or_else(|| {
            ApiError::unavailable(match lane {
                Lane::General => "too many searches, lists and policy loads are in progress",
                Lane::SmallLoads => "too many policy loads are in progress",
                Lane::Watchers => "too many watchers are reading changes",
                Lane::Audit => "too many audit searches are in progress",
            })
        })
    }

    /// Whether the handler may wait for a change. It may not when it is called again after a wait.
    pub fn may_wait(&self) -> bool {
        !self.progress.has_waited
    }

    /// Call this before waiting for a change. From then on each view is the newest one. When the handler
    /// returns, the pipeline discards its response, verifies the caller again, and calls the handler
    /// once more.
    ///
    /// Returns `true` the first time. The handler should then look at the state again before it sleeps,
    /// since the view that it has just released may be outdated.
    pub fn begin_waiting(&mut self) -> Result<bool, ApiError> {
        let is_first = self.progress.waiting.is_none();
        if is_first {
            self.progress.waiting = Some(self.join_waiting_requests()?);
            self.release_view();
        }
        Ok(is_first)
    }

    /// Exchanges the request's place among those in progress for a place among those that wait. Unlike
    /// [`RequestContext::begin_waiting`], this does not make the pipeline repeat the handler.
    pub fn join_waiting_requests(&mut self) -> Result<Share, ApiError> {
        let place = self.services.capacity.start_waiting(self.client())?;
        self.progress.permit = None;
        Ok(place)
    }

    /// Whether the handler has waited.
    pub fn end_waiting(&mut self) -> bool {
        self.progress.has_waited = self.progress.waiting.is_some();
        self.progress.has_waited
    }
}

/// Appends a JSON array to a response body, one item at a time, within the limits on time and size.
pub fn write_array<T: Serialize>(
    body: &mut Vec<u8>,
    items: impl IntoIterator<Item = T>,
    budget: Budget<'_>,
) -> Result<(), ApiError> {
    body.push(b'[');
    for (at, item) in items.into_iter().enumerate() {
        budget.check()?;
        if at > 0 {
            body.push(b',');
        }
        json::write(body, &item);
        if body.len() > RESPONSE_BYTES_MAX {
            return Err(response_too_large());
        }
    }
    body.push(b']');
    Ok(())
}
