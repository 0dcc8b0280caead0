//! Consistency of reads: linearizable on voters; local on followers and for clients that send
//! `X-Conclave-Consistency: local`.
//!
//! Token, permission and value come from one view, so nothing can change between check and use.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use crate::credentials::access_token::VerifiedToken;
use crate::error::ApiError;
use crate::ports::{RaftRole, ReadError, StateStore, View};
use crate::request::context::{RequestContext, check_caller_is_active};

/// Header that asks for the local view.
const CONSISTENCY_HEADER: &str = "x-conclave-consistency";
/// How long a read waits for a new leader before it fails.
const LEADERLESS_TIME_MAX: Duration = Duration::from_secs(2);
/// How long a refusal waits for a leader that confirms it.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_secs(20);
/// Pause between attempts, unless a new leader is known earlier.
const LEADERLESS_PAUSE: Duration = Duration::from_millis(50);

/// How often a read retries without blocking: enough for short writes.
const TRY_READS_MAX: usize = 16;

/// Reads from the state. While a large command is being applied this has to block, so other tasks
/// of this thread, Raft messages above all, move to another thread meanwhile.
pub(crate) fn read_state<R>(state: &StateStore, read: impl FnOnce(&View<'_>) -> R) -> R {
    let mut read = read;
    for _ in 0..TRY_READS_MAX {
        match state.try_read(read) {
            Ok(result) => return result,
            Err(unread) => read = unread,
        }
        std::thread::yield_now();
    }
    let many_threads = |handle: Handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread;
    if Handle::try_current().is_ok_and(many_threads) {
        tokio::task::block_in_place(|| state.read(read))
    } else {
        state.read(read)
    }
}

impl RequestContext {
    /// Whether the client asked for the local view.
    fn wants_local_read(&self) -> bool {
        self.header(CONSISTENCY_HEADER)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("local"))
    }

    /// Waits until the local view contains every write that was acknowledged before now.
    pub(crate) async fn read_barrier(&mut self) -> Result<(), ApiError> {
        if self.services.proposer.role() == RaftRole::Follower || self.wants_local_read() {
            return self.wait_for_first_sync().await;
        }
        self.linearizable_barrier().await
    }

    /// Waits until this node has caught up with a leader once since it started. Before that, the
    /// local view may be older than what this node returned before a power failure.
    async fn wait_for_first_sync(&mut self) -> Result<(), ApiError> {
        let give_up = self.deadline.min(Instant::now() + LEADERLESS_TIME_MAX);
        while self.services.proposer.staleness().is_none() {
            if Instant::now() + LEADERLESS_PAUSE > give_up {
                let text = "this node has not heard from a leader since it started";
                return Err(ApiError::unavailable(text));
            }
            tokio::time::sleep(LEADERLESS_PAUSE).await;
        }
        Ok(())
    }

    /// As [`RequestContext::read_barrier`], even when the client asked for the local view.
    pub(crate) async fn linearizable_barrier(&mut self) -> Result<(), ApiError> {
        let give_up = self.deadline.min(Instant::now() + LEADERLESS_TIME_MAX);
        loop {
            let leadership = self.services.proposer.leadership();
            let barrier = self.services.proposer.read_barrier();
            match tokio::time::timeout_at(self.deadline, barrier).await {
                Ok(Ok(index)) => {
                    self.log_index = self.log_index.max(index);
                    return Ok(());
                }
                Ok(Err(ReadError::NoLeader)) if Instant::now() + LEADERLESS_PAUSE < give_up => {
                    let next_leadership =
                        self.services.proposer.wait_for_new_leadership(leadership);
                    // Retry, whether the wait ended with a new leader or timed out.
                    drop(tokio::time::timeout(LEADERLESS_PAUSE, next_leadership).await);
                }
                Ok(Err(error)) => return Err(error.into()),
                Err(_elapsed) => {
                    return Err(ApiError::unavailable("no leader could confirm the read in time"));
                }
            }
        }
    }

    /// Runs `decide` on a view with the promised consistency, after checking that the caller still
    /// exists in it.
    pub(crate) async fn with_view<R>(
        &mut self,
        decide: impl FnOnce(&View<'_>, &VerifiedToken) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        self.caller()?;
        self.read_barrier().await?;
        self.with_local_view(decide)
    }

    /// As [`RequestContext::with_view`], on the current local view.
    pub(crate) fn with_local_view<R>(
        &mut self,
        decide: impl FnOnce(&View<'_>, &VerifiedToken) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        let caller = Arc::clone(self.caller()?);
        self.with_unauthenticated_view(|view| {
            check_caller_is_active(view.state, &caller)?;
            decide(view, &caller)
        })
    }

    /// Runs `decide` on the current local view, without a caller.
    pub(crate) fn with_unauthenticated_view<R>(
        &mut self,
        decide: impl FnOnce(&View<'_>) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        let (result, applied) =
            read_state(&self.services.state, |view| (decide(view), view.applied));
        self.log_index = self.log_index.max(applied.0);
        result
    }

    /// Checks a write before it is proposed: on the local view first and, if that refuses it, again
    /// on a linearizable one. The check is repeated when the log applies the command, so an
    /// outdated "yes" does no harm.
    pub(crate) async fn check_write<R>(
        &mut self,
        decide: impl Fn(&View<'_>, &VerifiedToken) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        match self.with_local_view(&decide) {
            Ok(allowed) => Ok(allowed),
            Err(_perhaps_outdated) => {
                self.linearizable_barrier().await?;
                self.with_local_view(&decide)
            }
        }
    }

    /// As [`RequestContext::check_write`] for callers that the handler has identified. Waits for a leader
    /// before it believes a refusal: some clients give up for an hour after one.
    pub(crate) async fn confirm_refusal<R>(
        &mut self,
        decide: impl Fn(&View<'_>) -> Result<R, ApiError>,
    ) -> Result<R, ApiError> {
        if let Ok(allowed) = self.with_unauthenticated_view(&decide) {
            return Ok(allowed);
        }
        self.barrier_across_election().await?;
        self.with_unauthenticated_view(&decide)
    }

    /// As [`RequestContext::linearizable_barrier`], but waits much longer for a leader.
    pub(crate) async fn barrier_across_election(&mut self) -> Result<(), ApiError> {
        let give_up = Instant::now() + CONFIRMATION_TIME_MAX;
        self.deadline = self.deadline.max(give_up + LEADERLESS_TIME_MAX);
        while let Err(error) = self.linearizable_barrier().await {
            if Instant::now() >= give_up {
                return Err(error);
            }
            tokio::time::sleep(LEADERLESS_PAUSE).await;
        }
        Ok(())
    }

    /// Waits until this node has applied the index that the client has already seen.
    pub(crate) async fn wait_for_index(&mut self, index: u64) -> Result<(), ApiError> {
        if self.services.state.applied_index() >= index {
            return Ok(());
        }
        let limit = self.services.settings().index_wait_max;
        Ok(self.services.proposer.wait_applied(index, limit).await?)
    }

    /// Refuses to authenticate anybody when the view is too old to know about recent revocations.
    pub(crate) fn check_staleness(&self) -> Result<(), ApiError> {
        let services = &self.services;
        // Voters confirm their view with the leader, unless the client asked for the local one.
        // Without this check, a revoked key would still work on a voter that is cut off.
        if services.proposer.role() != RaftRole::Follower && !self.wants_local_read() {
            return Ok(());
        }
        let age = services.proposer.staleness().unwrap_or(Duration::MAX);
        if age <= services.settings().staleness_max {
            Ok(())
        } else {
            Err(ApiError::unavailable(
                "this node has been out of touch with the leader for too long",
            ))
        }
    }
}
