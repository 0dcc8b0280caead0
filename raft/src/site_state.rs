//! What a running node keeps in memory for [`crate::sites`], and the checks that other modules base on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use conclave_storage::sites::Sites;
use tokio::time::Instant;

use crate::timeline::SaveLostEntries;
use crate::timeline::lease::Grants;

/// A conflict ends when the other timeline has not been seen for this long.
const CONFLICT_FOR: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct SiteState {
    /// Held while the record changes, and until the engine and the disk match it.
    pub(crate) transition: tokio::sync::Mutex<()>,
    /// Held while this node is the candidate of a promotion.
    pub(crate) candidacy: tokio::sync::Mutex<()>,
    /// Set from the start until the other site has had the chance to report a promotion.
    pub(crate) is_checking: AtomicBool,
    pub(crate) save_lost: OnceLock<SaveLostEntries>,
    observed: Mutex<Observed>,
}

/// What this node has learned from its peers.
#[derive(Default)]
pub(crate) struct Observed {
    pub(crate) grants: Grants,
    /// The voters that should lead only if no other voter can.
    pub(crate) witnesses: BTreeSet<u64>,
    /// A voter of a timeline that neither replaces this node's nor is replaced by it, and when it was last seen.
    pub(crate) conflict: Option<(u64, Instant)>,
    /// When each member last returned a report. Heartbeats time out before a distant learner can reply.
    pub(crate) reported_at: BTreeMap<u64, Instant>,
    /// When this node noticed the switch that is in progress.
    pub(crate) switching_since: Option<Instant>,
    /// When this node last noticed that it was not the leader.
    pub(crate) followed_at: Option<Instant>,
    /// When this node founded or joined its timeline, which then needs time to elect a leader and to send snapshots.
    pub(crate) joined_at: Option<Instant>,
    /// On a founder: since when all voters that agreed have been without a leader.
    pub(crate) leaderless_since: Option<Instant>,
}

impl SiteState {
    pub(crate) fn observed(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn report_age(&self, member: u64) -> Option<Duration> {
        self.observed().reported_at.get(&member).map(Instant::elapsed)
    }

    pub(crate) fn record_switching(&self, is_switching: bool) {
        let since = &mut self.observed().switching_since;
        *since = is_switching.then(|| since.unwrap_or_else(Instant::now));
    }

    pub(crate) fn conflict(&self) -> Option<u64> {
        self.observed()
            .conflict
            .filter(|(_, at)| at.elapsed() < CONFLICT_FOR)
            .map(|(voter, _)| voter)
    }

    /// Whether a leader may accept writes as far as the other site is concerned.
    pub(crate) fn may_write(&self, sites: &Sites) -> bool {
        self.conflict().is_none()
            && sites.lease().is_none_or(|lease| self.observed().grants.hold(sites, lease))
    }
}
