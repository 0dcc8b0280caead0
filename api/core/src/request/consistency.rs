//! Consistency of reads: linearizable on voters; local on followers and passive voters, and for clients that send
//! `X-Conclave-Consistency: local`.
//!
//! A request reads one immutable version of the state, so nothing can change between check and use. If it
//! moves on to a newer one, its caller is checked again.

use std::collections::HashSet;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use http::header::HeaderName;
use tokio::time::Instant;

use crate::credentials::access_token::VerifiedToken;
use crate::error::ApiError;
use crate::leaderless::Leaderless;
use crate::ports::{ProposeError, RaftRole, ReadError, StateVersion, View};
use crate::request::context::RequestContext;
use crate::request::deferred_barrier::{Attempt, BODY_BYTES_MAX, DeferredBarrier};
use crate::request::run_to_end::Cancellation;
use crate::services::Services;

/// The newest log index that a response depends on. A client that sends it back gets a response
/// that is at least as new.
pub const INDEX_HEADER: HeaderName = HeaderName::from_static("x-conclave-index");
/// Header that asks for the local view.
const CONSISTENCY_HEADER: &str = "x-conclave-consistency";
/// How long a read waits for a new leader before it fails.
pub const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a read that can do without a leader waits for one that does not respond.
const BEST_EFFORT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long a request about a lease waits for a leader or a database. Clients give up a lease after one failure.
pub const LEASE_WAIT_MAX: Duration = Duration::from_secs(20);
/// Pause between attempts, unless a new leader is known earlier.
const LEADERLESS_PAUSE: Duration = Duration::from_millis(50);
/// A node that was in sync with a leader this recently verifies a writer's access token without a barrier.
const IN_SYNC_MAX: Duration = Duration::from_secs(1);
const TOO_STALE: &str = "this node has had no contact with the leader for too long";

impl RequestContext {
    /// Whether the client asked for the local view.
    fn wants_local_read(&self) -> bool {
        self.header(CONSISTENCY_HEADER)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("local"))
    }

    /// Waits until the local view contains every write that was acknowledged before now.
    pub async fn read_barrier(&mut self) -> Result<(), ApiError> {
        if self.services.proposer.role().reads_locally() || self.wants_local_read() {
            return self.wait_for_first_sync().await;
        }
        self.linearizable_barrier().await
    }

    /// Waits until this node has caught up with a leader, or has resumed as a follower. Before that, the
    /// local view may be older than what this node returned before a power failure.
    async fn wait_for_first_sync(&mut self) -> Result<(), ApiError> {
        let give_up = self.deadline.min(Instant::now() + LEADERLESS_TIME_MAX);
        while self.services.proposer.staleness().is_none() {
            self.services.check_in_service()?;
            if Instant::now() + LEADERLESS_PAUSE > give_up {
                let text = "this node has had no contact with a leader since it started";
                return Err(ApiError::unavailable(text));
            }
            tokio::time::sleep(LEADERLESS_PAUSE).await;
        }
        Ok(())
    }

    /// As [`RequestContext::read_barrier`], but without a leader the view stays unconfirmed, unless it may be
    /// older than what this node returned before it started.
    pub async fn best_effort_barrier(&mut self) -> Result<(), ApiError> {
        let deadline = self.deadline;
        self.deadline = deadline.min(Instant::now() + BEST_EFFORT_TIME_MAX);
        let confirmed = self.read_barrier().await;
        self.deadline = deadline;
        if self.services.proposer.staleness().is_some() { Ok(()) } else { confirmed }
    }

    /// Whether this node is known to have been in sync with a leader a moment ago.
    pub fn is_in_sync(&self) -> bool {
        self.services.proposer.staleness().is_some_and(|age| age <= IN_SYNC_MAX)
    }

    /// As [`RequestContext::read_barrier`], even when the client asked for the local view.
    pub async fn linearizable_barrier(&mut self) -> Result<(), ApiError> {
        self.barrier_until(self.deadline.min(Instant::now() + LEADERLESS_TIME_MAX)).await
    }

    /// As [`RequestContext::linearizable_barrier`], but waits for a leader for as long as a write does,
    /// which is not at all at a site that has lost its leader.
    pub async fn barrier_across_election(&mut self) -> Result<(), ApiError> {
        let (services, deadline) = (self.services.clone(), self.deadline);
        if services.proposer.role() == RaftRole::Passive
            && Leaderless::without_contact(&*services.proposer, &services.state).is_none()
        {
            // A voter that has just started cannot know yet whether the active site is lost.
            let _synced = self.wait_for_first_sync().await;
            services.check_in_service()?;
        }
        tokio::select! {
            biased;
            leaderless = Leaderless::wait(&*services.proposer, &services.state) => Err(leaderless.into()),
            confirmed = self.barrier_until(deadline) => confirmed,
        }
    }

    /// The barrier of a request that takes or manages a lease, which must never miss a new lease.
    pub async fn lease_barrier(&mut self) -> Result<(), ApiError> {
        if self.method.is_safe() && self.wants_local_read() {
            return self.read_barrier().await;
        }
        let deadline = self.deadline;
        self.deadline = deadline.min(Instant::now() + LEASE_WAIT_MAX);
        let confirmed = self.barrier_across_election().await;
        self.deadline = deadline;
        confirmed
    }

    /// The barrier before a write.
    pub async fn write_barrier(&mut self) -> Result<(), ApiError> {
        self.barrier_across_election().await?;
        self.check_client_waits()
    }

    /// [Defers](super::route_info::Barrier::Deferred) the barrier of a write, and returns whether that was possible.
    pub fn defer_barrier(&mut self) -> bool {
        let bytes = self.body.as_ref().and_then(|body| http_body::Body::size_hint(body).exact());
        let is_possible = self.progress.deferred.is_none()
            && bytes.is_some_and(|bytes| bytes <= BODY_BYTES_MAX)
            && self.services.proposer.role() == RaftRole::Standby
            && self.is_in_sync()
            && self.services.state.supports_distant_members();
        if is_possible {
            self.progress.deferred = Some(Box::new(DeferredBarrier {
                index: self.services.state.applied_index(),
                attempt: Attempt::Tentative,
                body: None,
                unread: self.unread.to_vec(),
                in_doubt: None,
                events: Vec::new(),
            }));
        }
        is_possible
    }

    /// Discards what the handler has done on an unconfirmed view, and returns whether it must run again.
    pub fn begin_retry(&mut self) -> bool {
        let deferred = self.progress.deferred.as_mut();
        let Some(first) = deferred.filter(|one| one.attempt == Attempt::Tentative) else {
            return false;
        };
        first.attempt = Attempt::Retry;
        self.unread.restore(take(&mut first.unread));
        let events = take(&mut self.audit_events);
        if first.in_doubt.is_some() {
            // The audit records must say whether the command is in the log, even if the client has left.
            (first.events, self.progress.cancellation) = (events, None);
        }
        self.progress.warnings.clear();
        (self.audit_reason, self.progress.tolerated_refusal) = (None, None);
        true
    }

    /// If the first attempt may be in the log, its events are recorded too, and an error must not deny the change.
    pub fn end_retry<T>(&mut self, outcome: Result<T, ApiError>) -> Result<T, ApiError> {
        let Some(first) = self.progress.deferred.take().filter(|one| one.in_doubt.is_some()) else {
            return outcome;
        };
        let (mut events, retried) = (first.events, &self.audit_events);
        let known: HashSet<_> = retried.iter().map(|event| &event.success_message).collect();
        events.retain(|event| !known.contains(&event.success_message));
        self.audit_events.append(&mut events);
        outcome.map_err(|_refusal| ProposeError::OutcomeUnknown.into())
    }

    /// Drops a write whose client has left: it may have sent a later one to another node.
    pub(super) fn check_client_waits(&self) -> Result<(), ApiError> {
        if self.progress.cancellation.as_ref().is_some_and(Cancellation::is_cancelled) {
            return Err(ApiError::unavailable(
                "the client disconnected before the write was proposed",
            ));
        }
        Ok(())
    }

    async fn barrier_until(&mut self, give_up: Instant) -> Result<(), ApiError> {
        let index = self.services.barrier(give_up, self.deadline).await?;
        self.log_index = self.log_index.max(index);
        self.progress.is_confirmed = true;
        self.refresh_view();
        Ok(())
    }

    /// Makes the newest version of the state the one that this request reads.
    pub fn fix_view(&mut self) {
        self.progress.version = Some(self.services.current_state());
        self.progress.is_caller_checked = false;
    }

    /// Moves on to the newest version, after this request or another has changed the state.
    pub fn refresh_view(&mut self) {
        if self.progress.version.is_some() {
            self.fix_view();
        }
    }

    /// Lets go of the version, whose memory could otherwise not be freed.
    pub fn release_view(&mut self) {
        self.progress.version = None;
        self.progress.is_confirmed = false;
        self.progress.is_caller_checked = false;
    }

    /// Whether a leader has confirmed the view since the request began, or since it last waited.
    pub fn is_view_confirmed(&self) -> bool {
        self.progress.is_confirmed
    }

    /// The version of the state that this request reads.
    pub fn version(&mut self) -> Arc<StateVersion> {
        let version = self.progress.version.clone();
        let version = version.unwrap_or_else(|| self.services.current_state());
        self.log_index = self.log_index.max(version.view().applied.0);
        version
    }

    /// Runs `decide` on the request's view, with a caller whose credential is valid in that view.
    pub fn with_view<R>(
        &mut self,
        decide: impl FnOnce(&View<'_>, &VerifiedToken) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        let version = self.version();
        let (view, caller) = (version.view(), self.caller()?);
        if !self.progress.is_caller_checked {
            let checked = self.progress.conditions.check(view.state, caller);
            checked.map_err(|(response, reason)| ApiError::credential(response, reason))?;
        }
        decide(&view, caller)
    }

    /// Runs `decide` on the request's view, without a caller.
    pub fn with_unauthenticated_view<R>(
        &mut self,
        decide: impl FnOnce(&View<'_>) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        decide(&self.version().view())
    }

    /// Checks a write before it is proposed. A refusal on an unconfirmed view is checked again on a
    /// confirmed one. The log repeats the check, so an outdated "yes" does no harm.
    pub async fn check_write<R>(
        &mut self,
        decide: impl Fn(&View<'_>, &VerifiedToken) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        let outcome = self.with_view(&decide);
        if outcome.is_ok() || self.is_view_confirmed() {
            return outcome;
        }
        self.linearizable_barrier().await?;
        self.with_view(&decide)
    }

    /// Waits until this node has applied the index that the client says it has already seen.
    pub async fn wait_for_requested_index(&mut self) -> Result<(), ApiError> {
        match self.header(INDEX_HEADER.as_str()).and_then(|text| text.trim().parse().ok()) {
            Some(index) => self.wait_for_index(index).await,
            None => Ok(()),
        }
    }

    /// Waits until this node has applied an index, and moves on to a view that has it.
    pub async fn wait_for_index(&mut self, index: u64) -> Result<(), ApiError> {
        if self.services.state.applied_index() < index {
            let limit = self.services.settings().index_wait_max;
            while let Err(error) = self.services.proposer.wait_applied(index, limit).await {
                if !self.services.waits_for_large_change(&error) || Instant::now() >= self.deadline
                {
                    return Err(error.into());
                }
            }
        }
        self.refresh_view();
        Ok(())
    }

    /// Refuses to verify a credential when the view may be too old to know about its revocation.
    pub fn check_staleness(&self) -> Result<(), ApiError> {
        let services = &self.services;
        let is_recent = |age: Duration| age <= services.settings().staleness_max;
        if self.is_view_confirmed() || services.proposer.staleness().is_some_and(is_recent) {
            Ok(())
        } else {
            Err(ApiError::unavailable(TOO_STALE))
        }
    }

    /// Refuses to verify an access token once those from this node's last logins have expired. A token's own expiry is
    /// no bound, because its signing key may have been stolen and replaced without this node's knowledge.
    pub fn check_token_staleness(&self) -> Result<(), ApiError> {
        let settings = self.services.settings();
        let lifetime = settings.user_token_seconds.max(settings.host_token_seconds);
        let limit = settings.staleness_max.saturating_add(Duration::from_secs(lifetime.into()));
        // If the staleness is unknown, the barriers already refuse everything but the status routes.
        let is_too_stale = || self.services.proposer.staleness().is_some_and(|age| age > limit);
        if !self.is_view_confirmed() && is_too_stale() {
            return Err(ApiError::unavailable(TOO_STALE));
        }
        Ok(())
    }
}

impl Services {
    /// The time since this node was last in sync with a leader, in milliseconds, as watchers are told.
    pub fn stale_ms(&self) -> u64 {
        self.proposer.staleness().unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
    }

    /// When this node was last in sync with a leader.
    pub fn synced_at(&self) -> Option<Instant> {
        Instant::now().checked_sub(self.proposer.staleness()?)
    }

    /// Whether this node is behind because it commits a large change that it could not prepare. The other members
    /// probably do the same, so the client would gain nothing from an error.
    fn waits_for_large_change(&self, error: &ReadError) -> bool {
        *error == ReadError::NotCaughtUp
            && self.state.is_busy()
            && self.state.read(|view| view.state.staged_parts().next().is_some())
    }

    /// Takes a read barrier within `deadline`, and returns its index. Without a leader, it retries until `give_up`.
    pub async fn barrier(&self, give_up: Instant, deadline: Instant) -> Result<u64, ApiError> {
        loop {
            self.check_in_service()?;
            let leadership = self.proposer.leadership();
            let barrier = self.proposer.read_barrier();
            match tokio::time::timeout_at(deadline, barrier).await {
                Ok(Ok(index)) => return Ok(index),
                Ok(Err(ReadError::NoLeader)) if Instant::now() + LEADERLESS_PAUSE < give_up => {
                    let next_leadership = self.proposer.wait_for_new_leadership(leadership);
                    // Retry, whether the wait ended with a new leader or timed out.
                    drop(tokio::time::timeout(LEADERLESS_PAUSE, next_leadership).await);
                }
                Ok(Err(error)) if self.waits_for_large_change(&error) => {}
                Ok(Err(error)) => return Err(error.into()),
                Err(_elapsed) => {
                    return Err(ApiError::unavailable(
                        "timed out waiting for a leader to confirm the read",
                    ));
                }
            }
        }
    }
}
