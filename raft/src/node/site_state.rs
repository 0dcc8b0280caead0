//! What a running node keeps in memory for [`crate::sites`], and the checks that other modules base on it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use conclave_storage::state::sites::Sites;
use tokio::time::Instant;

use crate::timeline::SaveLostEntries;
use crate::timeline::evidence::Evidence;
use crate::timeline::lease::Grants;

/// What is known of a node of another timeline is outdated when that node has not been seen for this long.
pub(crate) const SEEN_FOR: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct SiteState {
    /// Held while the record changes, and until the engine and the disk match it.
    pub(crate) transition: tokio::sync::Mutex<()>,
    /// Held while this node is the candidate of a promotion.
    pub(crate) candidacy: tokio::sync::Mutex<()>,
    /// Set from the start until the other site has had the chance to report a promotion.
    pub(crate) is_checking: AtomicBool,
    pub(crate) save_lost: OnceLock<SaveLostEntries>,
    /// Replaced only with the transition lock, after the new value is on disk.
    pub(crate) evidence: ArcSwap<Evidence>,
    observed: Mutex<Observed>,
}

/// A running node of another timeline that will not join this one by itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stray {
    /// Its node ID.
    pub id: u64,
    /// The name that it has given, reduced to harmless characters. Empty if it sends no inquiries.
    pub name: String,
    /// Where its inquiry came from, if it has sent one.
    pub address: Option<IpAddr>,
    /// Whether it has stopped serving clients.
    pub is_fenced: bool,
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
    /// The members whose last exchange of reports has failed.
    pub(crate) silent: BTreeSet<u64>,
    /// By node ID, with the time at which each was last seen.
    pub(crate) strays: BTreeMap<u64, (Stray, Instant)>,
    /// By node ID: the first and the last time that a non-member was refused since its last inquiry.
    pub(crate) refused: BTreeMap<u64, (Instant, Instant)>,
    /// When this node learned that its timeline was replaced.
    pub(crate) fenced_at: Option<Instant>,
    /// When the new timeline last told this fenced node that it is not a member there.
    pub(crate) excluded_at: Option<Instant>,
    /// The recovered cluster about which another member has last consulted this node, without an objection.
    pub(crate) expected_successor: Option<String>,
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

    pub(crate) fn is_excluded(&self) -> bool {
        self.observed().excluded_at.is_some_and(|at| at.elapsed() < SEEN_FOR)
    }

    pub(crate) fn record_switching(&self, is_switching: bool) {
        let since = &mut self.observed().switching_since;
        *since = is_switching.then(|| since.unwrap_or_else(Instant::now));
    }

    pub(crate) fn conflict(&self) -> Option<u64> {
        self.observed().conflict.filter(|(_, at)| at.elapsed() < SEEN_FOR).map(|(voter, _)| voter)
    }

    /// Whether a leader may accept writes as far as the other site is concerned.
    pub(crate) fn may_write(&self, sites: &Sites) -> bool {
        self.conflict().is_none()
            && sites.lease().is_none_or(|lease| self.observed().grants.hold(sites, lease))
    }
}
