//! Takes a node out of its timeline and into the next one. Each step is saved first, and can be repeated.
//!
//! ```text
//! Current ─ learns of a successor ─▶ Replaced ─ saves lost entries ─▶ Rejoining ─ snapshot ─▶ Current
//! ```

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use conclave_storage::{LogStore, StorageError};
use tokio::time::Instant;

use super::founding::Stopped;
use crate::adapter::replay::damaged;
use crate::config::SiteBug;
use crate::handle::RaftHandle;
use crate::node::RaftNode;
use crate::tasks::cadence::Cadence;
use crate::timeline::record::Record;
use crate::timeline::{LostEntries, Phase, Report, SaveLostEntries, Timeline, TimelineId};
use crate::wire::latest::Payload;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after lost entries could not be saved.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Finishes whatever the record has begun, and allows elections only in a current timeline.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    while let Some(node) = node.upgrade() {
        let Ok(pause) = node.finish_transition().await else { return };
        drop(node);
        cadence.next_round(pause).await;
    }
}

impl RaftHandle {
    /// How this node stands toward its timeline.
    pub fn timeline_phase(&self) -> Phase {
        self.0.fence.phase()
    }

    /// Whether this node has just started, and has yet to find out whether the other site was promoted.
    pub fn is_checking_timeline(&self) -> bool {
        self.0.sites.is_checking.load(Ordering::Acquire)
    }

    /// Sets the function that saves lost entries. Only the first call has an effect.
    pub fn on_lost_entries(&self, save: SaveLostEntries) {
        self.0.sites.save_lost.get_or_init(|| save);
    }
}

impl RaftNode {
    /// Acts on a voter's report.
    pub(super) async fn learn(&self, voter: u64, report: &Report) {
        // The voters of a new timeline must join it before it can commit anything.
        let is_invited =
            report.phase == Phase::Current && report.timeline.voters.contains(&self.config.node_id);
        if let Some(successor) = &report.retired_by {
            self.learn_retirement(successor, report.leaderless_for).await.ok();
        } else if report.is_committed || is_invited {
            self.learn_timeline(voter, &report.timeline, report.is_committed).await;
        }
    }

    /// Acts on a timeline for which a voter vouches. A node that is in a transition ignores it, and hears of it again.
    pub(super) async fn learn_timeline(&self, voter: u64, theirs: &Timeline, is_committed: bool) {
        let Ok(_transition) = self.sites.transition.try_lock() else { return };
        let record = self.fence.record.load_full();
        if record.newest().knows(theirs.id) || self.has_removed_founders(theirs) {
            return;
        }
        if record.may_join(theirs) {
            tracing::warn!(
                node = self.config.node_id,
                voter,
                timeline = theirs.id.number,
                "site.fenced"
            );
            let fence = |record: &mut Record| {
                record.successor = Some(theirs.clone());
                if is_committed {
                    record.committed = theirs.id;
                }
            };
            self.sites.observed().fenced_at = Some(Instant::now());
            self.leave(fence).await.ok();
        } else if is_committed && !theirs.knows(record.newest().id) {
            if self.sites.conflict().is_none() {
                tracing::error!(node = self.config.node_id, voter, "site.conflict");
            }
            self.sites.observed().conflict = Some((voter, Instant::now()));
        }
    }

    /// Removed voters must not fence a cluster, not even through a member that has missed their removal.
    fn has_removed_founders(&self, timeline: &Timeline) -> bool {
        // A node's ID is the index of its admission. Only within one timeline does a higher index imply that entry.
        let (applied, record) = (self.state.applied_index(), self.fence.record.load());
        let shared = timeline.shared_index(record.forks(applied)).min(applied);
        !timeline.voters.is_empty()
            && timeline.voters.iter().all(|id| *id <= shared && !self.is_admitted(*id))
    }

    /// Whether a node is a member according to this node's state, or to its member list.
    pub(super) fn is_admitted(&self, id: u64) -> bool {
        self.state.read(|view| view.state.cluster_members().contains_key(&id))
            || self.members.get(id).is_some()
    }

    /// Withdraws from a proposal that will never come about.
    pub(super) async fn release(&self, proposal: TimelineId) {
        let _transition = self.sites.transition.lock().await;
        self.save(|record| record.promises.retain(|promised, _| *promised != proposal)).await.ok();
    }

    /// Saves a change that closes the fence, and stops the engine's part in the timeline.
    pub(super) async fn leave(&self, change: impl FnOnce(&mut Record)) -> Result<(), Stopped> {
        self.save(change).await?;
        self.halt().await.map(drop)
    }

    /// Call it with the transition lock.
    pub(super) async fn save(&self, change: impl FnOnce(&mut Record)) -> Result<(), Stopped> {
        let mut record = Record::clone(&self.fence.record.load());
        change(&mut record);
        let (record, log) = (Arc::new(record), Arc::clone(&self.log));
        if record.successor.is_none() || !self.has_bug(SiteBug::FenceInMemory) {
            let record = Arc::clone(&record);
            self.on_disk(move || record.save(&log)).await?;
        }
        self.fence.record.store(record);
        Ok(())
    }

    /// Returns the pause before the next call.
    async fn finish_transition(&self) -> Result<Duration, Stopped> {
        let _transition = self.sites.transition.lock().await;
        let me = self.config.node_id;
        // A candidacy does not survive a restart or a cancellation.
        if self.fence.record.load().promises.values().any(|candidate| *candidate == me)
            && self.sites.candidacy.try_lock().is_ok()
        {
            self.save(|record| record.promises.retain(|_, candidate| *candidate != me)).await?;
        }
        let phase = self.fence.phase();
        if phase == Phase::Founding && self.found().await? {
            self.sites.observed().joined_at = Some(Instant::now());
            self.save(|record| record.founding = None).await?;
        } else if phase == Phase::Replaced
            && let Err(error) = self.join_successor().await?
        {
            tracing::error!(%error, "cannot save the lost writes; this node stays fenced until it can");
            return Ok(RETRY_PAUSE);
        }
        let is_checking = self.sites.is_checking.load(Ordering::Acquire);
        self.engine.runtime_config().elect(self.fence.current().is_some() && !is_checking);
        Ok(CHECK_INTERVAL)
    }

    /// The inner error is that of saving the lost entries.
    async fn join_successor(&self) -> Result<Result<(), String>, Stopped> {
        let Some(save_lost) = self.sites.save_lost.get() else { return Ok(Ok(())) };
        let last = self.halt().await?;
        let (record, applied) = (self.fence.record.load_full(), self.state.applied_index());
        let successor = record.newest().clone();
        if let Some(common) = successor.diverges_after(record.forks(applied), last)
            && !self.has_bug(SiteBug::SnapshotBeforeSaving)
        {
            let log = Arc::clone(&self.log);
            let commands = self.on_disk(move || commands_after(&log, applied.min(common))).await?;
            let (committed, undecided) =
                commands.into_iter().partition(|(index, _)| *index <= applied);
            let (timeline, purged) =
                (successor.id, self.log.last_purged().map_or(0, |(index, _)| index));
            let entries = LostEntries { timeline, common, applied, purged, committed, undecided };
            if let Err(error) = save_lost(entries).await {
                return Ok(Err(error));
            }
        }
        self.sites.observed().joined_at = Some(Instant::now());
        self.staleness.forget();
        self.save(|record| record.join(successor, applied)).await.map(Ok)
    }
}

fn commands_after(log: &LogStore, index: u64) -> Result<Vec<(u64, Bytes)>, StorageError> {
    let mut commands = Vec::new();
    for record in log.read(index + 1..u64::MAX, usize::MAX)? {
        if let Payload::Command(command) =
            Payload::decode_record(record.payload).map_err(|error| damaged(&error))?
        {
            commands.push((record.index, command));
        }
    }
    Ok(commands)
}
