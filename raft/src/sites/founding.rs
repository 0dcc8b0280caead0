//! Steers the running engine out of one timeline and into the next, with the messages that a leader would send.
//!
//! ```text
//! a vote for nobody   ends any leadership or candidacy
//! an append           commits the whole log, and the first command of the timeline
//! a snapshot          moves the index ahead, and gives the votes to the promoted site
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use conclave_storage::{AppliedMark, StorageError};
use openraft::errors::{Fatal, RaftError};

use crate::adapter::replay::damaged;
use crate::adapter::{convert, to_engine_snapshot};
use crate::config::SiteBug;
use crate::engine::runtime::run_blocking;
use crate::engine::types::{EngineMembership, TypeConfig};
use crate::node::RaftNode;
use crate::timeline::Timeline;
use crate::timeline::lineage::Position;
use crate::timeline::record::Founding;
use crate::wire::latest::{Append, Payload, WireEntry};
use crate::wire::node_info::NodeRole;

/// Added to the wait for the old leader's lease, for clocks that run at different rates.
const LEASE_MARGIN: Duration = Duration::from_secs(2);

/// The node has failed or is shutting down.
pub(super) struct Stopped;

impl From<Fatal<TypeConfig>> for Stopped {
    fn from(_: Fatal<TypeConfig>) -> Self {
        Self
    }
}

impl From<RaftError<TypeConfig>> for Stopped {
    fn from(_: RaftError<TypeConfig>) -> Self {
        Self
    }
}

impl RaftNode {
    /// Call it once the fence is closed. On return, the log is durable, and neither it nor the state will change.
    pub(super) async fn halt(&self) -> Result<Position, Stopped> {
        let raft = self.raft().ok_or(Stopped)?;
        raft.runtime_config().elect(false);
        let _no_import = self.snapshot_import_lock.lock().await;
        let last = Position::of(self.step_down().await?);
        // After a new vote the engine applies nothing more, even if it is committed, so only wait for what is queued.
        raft.with_state_machine(|_| Box::pin(async {})).await?;
        Ok(last)
    }

    /// Takes the next steps of founding the timeline in the record, and returns whether they were the last.
    pub(super) async fn found(&self) -> Result<bool, Stopped> {
        let record = self.fence.record.load_full();
        let timeline = &record.timeline;
        let Some(Founding { command, granted }) = &record.founding else { return Ok(true) };
        if let Some(fork) = timeline.forks.last()
            && self.state.applied_index() <= fork.last.index
        {
            self.commit_after(fork.last, timeline.id.first_term(), command).await?;
        }
        // The log may end with a shorter lease than the voters have granted, which the old site never committed.
        let lease_s = self.state.sites().map_or(0, |sites| sites.lease_s);
        let lease = Duration::from_secs(lease_s.into()).max(*granted);
        let since = self.sites.observed().leaderless_since.unwrap_or(self.started_at);
        if !lease.is_zero()
            && since.elapsed() < lease + LEASE_MARGIN
            && !self.has_bug(SiteBug::LeaseNotAwaited)
        {
            return Ok(false);
        }
        if self.state.applied_index() < timeline.first_index {
            self.install_first_snapshot(timeline).await?;
        }
        tracing::warn!(node = self.config.node_id, timeline = timeline.id.number, "site.promoted");
        Ok(true)
    }

    async fn commit_after(&self, last: Position, term: u64, command: &[u8]) -> Result<(), Stopped> {
        let id = Position { term, index: last.index + 1 }.log_id();
        let append = Append {
            vote: self.next_vote(term).await?,
            previous: Some(last.log_id()),
            commit: Some(id),
            quorum_age_ms: 0,
            entries: vec![WireEntry { id, payload: Payload::Command(command.to_vec().into()) }],
        };
        let append = convert::engine_append(append).map_err(|_| Stopped)?;
        let is_refused = self.engine.append_entries(append).await?.is_err();
        self.halt().await?;
        if is_refused || self.state.applied_index() <= last.index {
            self.fail("cannot start the new timeline: the log has changed since the promotion");
            return Err(Stopped);
        }
        Ok(())
    }

    async fn install_first_snapshot(&self, timeline: &Timeline) -> Result<(), Stopped> {
        // The engine must not see the new index before it installs the snapshot.
        let no_build = self.snapshot_build_lock.lock().await;
        let (state, mark) = (self.state.clone(), self.first_mark(timeline));
        let build = move || {
            state.advance_applied_mark(mark?)?;
            to_engine_snapshot(state.build_snapshot()?).map_err(|error| damaged(&error))
        };
        let snapshot = self.on_disk(build).await?;
        let vote = self.next_vote(timeline.id.first_term()).await?;
        self.engine.install_full_snapshot(convert::engine_vote(vote), snapshot).await?;
        drop(no_build);
        self.halt().await.map(drop)
    }

    fn first_mark(&self, timeline: &Timeline) -> Result<AppliedMark, StorageError> {
        let stored = self.state.applied().map_or_default(|mark| mark.membership);
        let stored = convert::decode_stored_membership(&stored).map_err(|error| damaged(&error))?;
        let mut nodes: BTreeMap<_, _> =
            stored.nodes().map(|(id, info)| (*id, info.clone())).collect();
        nodes.retain(|_, info| {
            info.role == NodeRole::Voter || !self.has_bug(SiteBug::FollowersNotKept)
        });
        let mut voters = timeline.voters.clone();
        voters.retain(|id| nodes.contains_key(id));
        voters
            .retain(|id| *id == self.config.node_id || !self.has_bug(SiteBug::FounderIsOnlyVoter));
        let members = EngineMembership::new(vec![voters], nodes)
            .map_err(|error| StorageError::InvalidOperation(error.to_string()))?;
        let first = Position { term: timeline.id.first_term(), index: timeline.first_index };
        Ok(convert::founding_mark(first.log_id(), members))
    }

    /// Runs blocking work whose failure stops the node.
    pub(super) async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Stopped> {
        run_blocking(work).await.map_err(|_| Stopped)?.map_err(|fault| {
            self.fail(&fault.to_string());
            Stopped
        })
    }
}
