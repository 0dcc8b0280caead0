//! Keeps a node from giving up committed entries if the log has forked; see [`crate::adapter::history`].
//!
//! A node refuses a leader whose log contradicts what it has committed. That does not say which of the two should
//! yield, so it stops only if it has no majority itself, and a voter that has one confirms the conflict. It then never
//! starts again, because its files may be the only copy of acknowledged changes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_storage::{LogStore, StorageError};
use tokio::time::Instant;

use super::RaftNode;
use crate::adapter::{convert, history};
use crate::engine::clock::to_real_time;
use crate::engine::runtime::run_blocking;
use crate::timeline::codec;
use crate::timeline::lineage::Position;
use crate::transport::Priority;
use crate::transport::service::SERVICE_HISTORY;
use crate::wire::latest::{Append, Refusal, Request, Response, Vote};

/// Part of the reason of a node that has stopped because the log has forked.
pub const LOG_CONFLICT: &str = "this node has acknowledged changes that the cluster lacks";

const RESPONSE_MAX: Duration = Duration::from_secs(2);
/// Long enough for a voter to find a conflict and stop.
const REFUSAL_GRACE: Duration = Duration::from_secs(5);

pub(crate) fn conflict_failure() -> String {
    format!(
        "{LOG_CONFLICT}, probably because another voter was started from an old copy of its disk. \
         Keep this data directory, and run `conclave cluster recover --rehearsal` on a copy of it to \
         read those changes. Repeat them in the cluster, and then replace this member"
    )
}

#[derive(Default)]
struct Known {
    refused_leader: Option<Vote>,
    /// By a voter, while this node was part of a majority.
    disk_refusal: Option<DiskRefusal>,
}

struct DiskRefusal {
    voter: u64,
    reason: String,
    at: Instant,
}

#[derive(Default)]
pub(crate) struct Conflicts(Mutex<Known>);

impl Conflicts {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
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
    pub(crate) async fn admits_append(&self, append: &Append) -> bool {
        let position = |id| Position::of(Some(convert::engine_log_id(id)));
        let entries = append.entries.iter().map(|entry| entry.id);
        let ids = append.previous.into_iter().chain(entries).chain(append.commit).map(position);
        self.admits(append.vote, ids, append.commit.map_or(0, |id| position(id).index)).await
    }

    /// Whether a snapshot that ends at `end` may replace the state.
    pub(crate) async fn admits_snapshot(&self, leader: Vote, end: Position) -> bool {
        // The end of a long branch does not show where it began.
        if history::applied(&self.state).term < end.term {
            self.compare_with(leader.node).await;
        }
        self.admits(leader, [end].into_iter(), end.index).await
    }

    /// `ids` are from the leader's log, which is committed up to the index `committed`.
    async fn admits(
        &self,
        leader: Vote,
        ids: impl Iterator<Item = Position>,
        committed: u64,
    ) -> bool {
        if self.failure.get().is_some() || self.conflicts.lock().refused_leader == Some(leader) {
            return false;
        }
        let applied = history::applied(&self.state);
        let mut suspects: Vec<_> =
            ids.filter(|id| id.term < applied.term || history::contradicts(*id, applied)).collect();
        if suspects.is_empty() {
            return true;
        }
        // Only a deposed leader may lack committed entries, and the engine rejects it.
        if leader.term < self.saved_vote().map_or(u64::MAX, |vote| convert::term(&vote)) {
            suspects.retain(|id| id.index <= committed);
        }
        if !self.is_contradicted(applied, suspects).await {
            return true;
        }
        tracing::error!(
            leader = leader.node,
            term = leader.term,
            "refusing a leader whose log conflicts with the committed entries of this node"
        );
        self.conflicts.lock().refused_leader = Some(leader);
        false
    }

    async fn is_contradicted(&self, applied: Position, mut others: Vec<Position>) -> bool {
        // A promotion replaces committed entries on purpose.
        let first_index = self.fence.record.load().timeline.first_index;
        others.retain(|other| other.index.min(applied.index) >= first_index);
        // If two logs share an entry, they share all earlier ones.
        others.sort_unstable_by(|one, other| other.cmp(one));
        others.dedup_by_key(|one| (one.term, one.index <= applied.index));
        if others.is_empty() || self.fence.current().is_none() {
            return false;
        }
        let compare = move |log: &LogStore| {
            for other in others {
                let own = history::committed_up_to(log, applied, other.index)?;
                let mut own = own.into_iter().chain([applied]);
                if own.any(|own| own.index >= first_index && history::contradicts(own, other)) {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        self.with_log(compare).await.unwrap_or(false)
    }

    /// Stops this node if the voter's majority lacks entries that this node has committed.
    pub(crate) async fn compare_with(&self, voter: u64) {
        let applied = history::applied(&self.state);
        let Some(peer) = self.peer(voter).ok().filter(|_| applied.index > 0) else { return };
        let body = codec::encode(&applied.index).into();
        let request = Request::Service { kind: SERVICE_HISTORY, body };
        let response = self.call_peer(&peer, Priority::Normal, &request, RESPONSE_MAX).await;
        let Ok(Response::Service { body }) = response else { return };
        let theirs = codec::decode(&body).unwrap_or_default();
        if self.is_contradicted(applied, theirs).await && !self.has_majority() {
            self.with_log(|log| history::set_conflict(log, true)).await;
            self.fail(&conflict_failure());
        }
    }

    /// Responds to [`SERVICE_HISTORY`] with committed entries: the last one, and the last known one up to the index in
    /// the request.
    pub(crate) async fn handle_history_call(&self, body: &[u8]) -> Response {
        let Some(index) = codec::decode(body).ok().filter(|_| self.has_majority()) else {
            return Response::refused(Refusal::NoLeader, "this node is not part of a majority");
        };
        let applied = history::applied(&self.state);
        let earlier = self.with_log(move |log| history::committed_up_to(log, applied, index)).await;
        let known: Vec<_> = earlier.flatten().into_iter().chain([applied]).collect();
        Response::Service { body: codec::encode(&known).into() }
    }

    /// Stops this node, because a voter has refused its disk. If this node is part of a majority already, that voter
    /// first gets time to stop: it may be on the other branch of a fork, and the cluster would not survive losing both.
    pub(crate) fn on_disk_refused(&self, voter: u64, reason: &str) {
        let refusal = DiskRefusal { voter, reason: reason.to_owned(), at: Instant::now() };
        if self.has_majority() {
            self.conflicts.lock().disk_refusal.get_or_insert(refusal);
        } else {
            self.stop_as_refused(&refusal);
        }
    }

    /// Stops this node if a voter that has had its time still refuses its disk.
    pub(crate) async fn review_disk_refusal(&self) {
        let is_due = |refusal: &mut DiskRefusal| refusal.at.elapsed() >= REFUSAL_GRACE;
        let Some(refusal) = self.conflicts.lock().disk_refusal.take_if(is_due) else { return };
        let Ok(peer) = self.peer(refusal.voter) else { return };
        let response = self.call_peer(&peer, Priority::Low, &Request::Members, RESPONSE_MAX).await;
        if response.is_err_and(|error| error.to_string().contains(&refusal.reason)) {
            self.stop_as_refused(&refusal);
        }
    }

    fn stop_as_refused(&self, refusal: &DiskRefusal) {
        // Before the failure, which ends the process.
        if let Err(error) = self.log.record_refusal() {
            tracing::error!(%error, "cannot record that this disk was refused");
        }
        self.fail(&format!("node {} has rejected this node: {}", refusal.voter, refusal.reason));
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
