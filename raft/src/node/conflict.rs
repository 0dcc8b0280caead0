//! Keeps a node from giving up committed entries if the log has forked; see [`crate::adapter::history`].
//!
//! A node refuses a leader whose log contradicts what it has committed. That does not say which of the two should
//! yield, so it stops only if it has no majority itself, and a voter that has one confirms the conflict. It then never
//! starts again, because its files may be the only copy of acknowledged changes.

use std::sync::Arc;
use std::time::Duration;

use conclave_storage::{LogStore, StorageError};
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use super::RaftNode;
use crate::adapter::convert;
use crate::adapter::history::{self, History};
use crate::engine::clock::to_real_time;
use crate::engine::runtime::run_blocking;
use crate::engine::types::TypeConfig;
use crate::timeline::codec;
use crate::timeline::lineage::Position;
use crate::transport::Priority;
use crate::wire::latest::{Refusal, Response, Vote};

/// Part of the reason of a node that has stopped because the log has forked.
pub const LOG_CONFLICT: &str = "this node has acknowledged changes that the cluster lacks";

const RESPONSE_MAX: Duration = Duration::from_secs(2);

pub(crate) fn conflict_failure() -> String {
    format!(
        "{LOG_CONFLICT}, probably because another voter was started from an old copy of its disk. \
         Keep this data directory, and run `conclave cluster recover --rehearsal` on a copy of it to \
         read those changes. Repeat them in the cluster, and then replace this member"
    )
}

impl RaftNode {
    /// Whether this node follows or leads a majority that has committed an entry in the current term.
    pub(crate) fn has_majority(&self) -> bool {
        let hears_leader = || self.leader_silence() < to_real_time(self.config.election_max);
        self.staleness.contact_age().is_some()
            && history::applied(&self.state).term == self.leadership().term
            && (self.is_leader() || hears_leader())
    }

    /// Whether the engine may see an append.
    pub(crate) async fn admits_append(&self, append: &AppendEntriesRequest<TypeConfig>) -> bool {
        let leader = convert::vote(&append.vote);
        if self.failure.get().is_some() || self.conflicts.lock().refused_leader == Some(leader) {
            return false;
        }
        let applied = history::applied(&self.state);
        let mut suspects: Vec<_> = [append.prev_log_id, append.leader_commit]
            .into_iter()
            .flatten()
            .chain(append.entries.iter().map(RaftEntry::log_id))
            .map(|id| Position::of(Some(id)))
            .filter(|id| id.term < applied.term || history::contradicts(*id, applied))
            .collect();
        if suspects.is_empty() {
            return true;
        }
        // A deposed leader may lack committed entries, and the engine rejects it.
        if leader.term < self.saved_vote().map_or(u64::MAX, |vote| convert::term(&vote)) {
            suspects.retain(|id| id.index <= Position::of(append.leader_commit).index);
        }
        let is_contradicted = self.is_contradicted(applied, suspects).await;
        if is_contradicted {
            self.refuse(leader);
        }
        !is_contradicted
    }

    /// Checks that a snapshot of this leader has what this node has committed, which the snapshot itself does not show.
    pub(crate) async fn check_snapshot_sender(&self, leader: Vote) -> Result<(), &'static str> {
        let applied = history::applied(&self.state);
        if applied.index == 0 || applied.term == leader.term || self.fence.current().is_none() {
            return Ok(());
        }
        let within = self.config.snapshot_stall / 2;
        let theirs = match self.history_of(leader.node, applied, within).await {
            Some(Response::Service { body }) => codec::decode::<History>(&body).ok(),
            // Earlier releases do not know the call.
            Some(Response::Refused { refusal: Refusal::Failed, .. }) => return Ok(()),
            _ => None,
        };
        let theirs = theirs.ok_or("the receiver cannot reach the sender to compare their logs")?;
        if self.is_contradicted(applied, theirs.committed).await {
            self.refuse(leader);
            return Err("the receiver has committed entries that the sender lacks");
        }
        Ok(())
    }

    fn refuse(&self, leader: Vote) {
        let mut signs = self.conflicts.lock();
        signs.member = Some(leader.node);
        if signs.refused_leader.replace(leader) != Some(leader) {
            tracing::error!(
                leader = leader.node,
                term = leader.term,
                "refusing a leader whose log conflicts with the committed entries of this node"
            );
        }
    }

    /// A member on the other branch of a fork, unless this node has a majority.
    pub(crate) fn conflicting_member(&self) -> Option<u64> {
        let member = self.conflicts.lock().member;
        member.filter(|_| !self.has_majority())
    }

    pub(crate) fn forget_conflict(&self) {
        let mut signs = self.conflicts.lock();
        (signs.member, signs.refused_leader) = (None, None);
    }

    async fn is_contradicted(&self, applied: Position, others: Vec<Position>) -> bool {
        let first_index = self.fence.record.load().timeline.first_index;
        let others = history::comparable(applied, others, first_index);
        if others.is_empty() || self.fence.current().is_none() {
            return false;
        }
        let compare =
            move |log: &LogStore| history::contradicts_log(log, applied, &others, first_index);
        self.with_log(compare).await.unwrap_or(false)
    }

    /// Stops this node if the voter's majority lacks entries that this node has committed.
    pub(crate) async fn compare_with(&self, voter: u64) {
        let applied = history::applied(&self.state);
        let response = self.history_of(voter, applied, RESPONSE_MAX).await;
        let Some(Response::Service { body }) = response else { return };
        let Ok(History { committed, majority_term }) = codec::decode(&body) else { return };
        let refused_term = self.conflicts.lock().refused_leader.map(|leader| leader.term);
        let follows_refused = majority_term.is_some() && majority_term == refused_term;
        if !follows_refused && !self.is_contradicted(applied, committed).await {
            return;
        }
        self.conflicts.lock().member = Some(voter);
        if majority_term.is_some() && !self.has_majority() {
            self.with_log(|log| history::set_conflict(log, true)).await;
            self.fail(&conflict_failure());
        }
    }

    async fn history_of(&self, id: u64, applied: Position, within: Duration) -> Option<Response> {
        let peer = self.peer(id).ok().filter(|_| applied.index > 0)?;
        self.call_peer(&peer, Priority::High, &History::request(applied), within).await.ok()
    }

    /// Responds to [`History::request`].
    pub(crate) async fn handle_history_call(&self, body: &[u8]) -> Response {
        let index = match codec::decode(body) {
            Ok(index) => index,
            Err(error) => return Response::refused(Refusal::Failed, &error.to_string()),
        };
        let applied = history::applied(&self.state);
        let majority_term = self.has_majority().then_some(applied.term);
        let earlier = self.with_log(move |log| history::committed_up_to(log, applied, index)).await;
        let committed = earlier.flatten().into_iter().chain([applied]).collect();
        Response::Service { body: codec::encode(&History { committed, majority_term }).into() }
    }

    async fn with_log<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogStore) -> Result<T, StorageError> + Send + 'static,
    ) -> Option<T> {
        let log = Arc::clone(&self.log);
        let result = run_blocking(move || work(&log)).await.ok()?;
        result.inspect_err(|fault| self.fail(&fault.to_string())).ok()
    }
}
