//! Tracks when a majority last acknowledged this node as leader. The reply to an append proves it
//! for the time at which the append was sent.
//!
//! The engine tracks this too, but it does not see the confirmations of [`crate::requests::confirmation`], and it takes the
//! local responses of `adapter/common_prefix.rs` for contact with the peer.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftMetrics;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::engine::types::{TypeConfig, to_log_index};

type Metrics = openraft::alias::WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// How long other peers are preferred to one that has failed to confirm the term.
const AVOID_FOR: Duration = Duration::from_secs(1);

/// Tracks the acknowledgements of the peers. It knows the voters once the engine runs.
#[derive(Default)]
pub(crate) struct QuorumTracker {
    metrics: OnceLock<Metrics>,
    /// By peer: the term and the send time of the last append that it acknowledged.
    acknowledged: Mutex<HashMap<u64, (u64, Instant)>>,
    /// By peer: when it last failed to confirm the term.
    failed: Mutex<HashMap<u64, Instant>>,
    new_acks: Notify,
}

impl QuorumTracker {
    pub(crate) fn watch(&self, metrics: Metrics) {
        if self.metrics.set(metrics).is_err() {
            tracing::error!("the quorum tracker was started twice");
        }
    }

    /// Records that a peer has accepted an append of `term`, or confirmed that term, when asked at `sent_at`.
    pub(crate) fn record_ack(&self, peer: u64, term: u64, sent_at: Instant) {
        let mut followed = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        let known = followed.entry(peer).or_insert((term, sent_at));
        *known = (*known).max((term, sent_at));
        drop(followed);
        self.new_acks.notify_waiters();
    }

    /// The last entries of the peers that have responded within `silence_max`, and have yet to acknowledge this entry.
    pub(crate) fn live_positions_before(&self, index: u64, silence_max: Duration) -> Vec<u64> {
        let Some(metrics) = self.metrics.get() else { return Vec::new() };
        let metrics = metrics.borrow_watched();
        let acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        let is_live =
            |peer| acknowledged.get(peer).is_some_and(|(_, at)| at.elapsed() < silence_max);
        let live = metrics.replication.iter().flatten().filter(|(peer, _)| is_live(*peer));
        live.filter_map(|(_, matched)| Some(to_log_index((*matched)?.index)))
            .filter(|last| *last < index)
            .collect()
    }

    /// Records that a peer has not confirmed the term.
    pub(crate) fn record_failure(&self, peer: u64) {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner).insert(peer, Instant::now());
    }

    /// The term in which this node is the leader, as far as it knows.
    pub(crate) fn leading_term(&self) -> Option<u64> {
        let metrics = self.metrics.get()?.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.current_term)
    }

    /// Whether this node has applied an entry of the term in which it leads.
    pub(crate) fn has_applied_own_term(&self) -> bool {
        self.metrics.get().is_some_and(|metrics| own_applied(&metrics.borrow_watched()).is_some())
    }

    /// Whether this node is a majority by itself.
    pub(crate) fn is_only_voter(&self) -> bool {
        self.metrics.get().is_some_and(|metrics| is_only_voter(&metrics.borrow_watched()))
    }

    /// Whether this node and one peer are a majority, also of the voters that a pending change replaces.
    pub(crate) fn is_majority_with(&self, peer: u64) -> bool {
        let Some(metrics) = self.metrics.get() else { return false };
        let metrics = metrics.borrow_watched();
        let is_majority = |voters: &BTreeSet<u64>| {
            voters.iter().filter(|id| [metrics.id, peer].contains(*id)).count() > voters.len() / 2
        };
        [&metrics.membership_config, &metrics.committed_membership_config]
            .iter()
            .all(|stored| stored.membership().get_joint_config().iter().all(is_majority))
    }

    /// The last applied entry, if this node is the only voter and leads in that entry's term.
    pub(crate) fn applied_by_only_voter(&self) -> Option<u64> {
        let metrics = self.metrics.get()?.borrow_watched();
        own_applied(&metrics).filter(|_| is_only_voter(&metrics))
    }

    /// Time since a majority acknowledged this leader; `None` if it is not the leader or has had no
    /// majority yet.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.confirmed_at().map(|at| at.elapsed())
    }

    /// The start of [`QuorumTracker::age`].
    pub(crate) fn confirmed_at(&self) -> Option<Instant> {
        self.quorum_acked_at(self.leading_term()?)
    }

    /// [`QuorumTracker::age`] in milliseconds; `u32::MAX` for `None`.
    pub(crate) fn age_millis(&self) -> u32 {
        self.age().map_or(u32::MAX, |age| u32::try_from(age.as_millis()).unwrap_or(u32::MAX))
    }

    /// Waits until a majority has acknowledged this node as leader of `term` after `since`. Use a
    /// timeout: this may never happen.
    pub(crate) async fn wait_quorum_since(&self, term: u64, since: Instant) {
        loop {
            let news = self.new_acks.notified();
            tokio::pin!(news);
            // Register before the check, so that no reply is missed.
            news.as_mut().enable();
            if self.has_quorum_since(term, since) {
                return;
            }
            news.await;
        }
    }

    /// Whether a majority has acknowledged this node as leader of `term` after `since`.
    pub(crate) fn has_quorum_since(&self, term: u64, since: Instant) -> bool {
        self.quorum_acked_at(term).is_some_and(|at| at >= since)
    }

    /// The fewest peers that make a majority with this node: the nearest of those that have
    /// acknowledged something within `silence_max`.
    pub(crate) fn nearest_majority(
        &self,
        round_trips: &BTreeMap<u64, Duration>,
        silence_max: Duration,
    ) -> BTreeSet<u64> {
        let Some(metrics) = self.metrics.get() else { return BTreeSet::new() };
        let (metrics, now) = (metrics.borrow_watched(), Instant::now());
        let followed = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        let failed = self.failed.lock().unwrap_or_else(PoisonError::into_inner);
        let rank = |id: &u64| {
            let is_silent = followed.get(id).is_none_or(|(_, at)| now - *at > silence_max);
            let has_failed = failed.get(id).is_some_and(|at| now - *at < AVOID_FOR);
            let round_trip = round_trips.get(id).copied().unwrap_or(Duration::MAX);
            (*id != metrics.id, is_silent, has_failed, round_trip)
        };
        let configs = metrics.membership_config.membership().get_joint_config();
        let majorities = configs.iter().flat_map(|voters| {
            let mut nearest: Vec<u64> = voters.iter().copied().collect();
            nearest.sort_by_key(rank);
            nearest.into_iter().take(voters.len() / 2 + 1)
        });
        majorities.filter(|id| *id != metrics.id).collect()
    }

    /// The last time at which a majority (of both configurations during a change) had acknowledged
    /// this node as leader of `term`.
    fn quorum_acked_at(&self, term: u64) -> Option<Instant> {
        let metrics = self.metrics.get()?.borrow_watched();
        let followed = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        let at = |id: u64| match followed.get(&id) {
            _ if id == metrics.id => Some(Instant::now()),
            Some((in_term, at)) if *in_term == term => Some(*at),
            Some(_) | None => None,
        };
        let configs = metrics.membership_config.membership().get_joint_config();
        configs
            .iter()
            .map(|voters| majority_instant(voters.iter().map(|id| at(*id)).collect()))
            .min()?
    }
}

/// The last applied entry, if this node leads in that entry's term.
fn own_applied(metrics: &RaftMetrics<TypeConfig>) -> Option<u64> {
    let applied = metrics.last_applied.filter(|id| id.leader_id.term == metrics.current_term)?;
    (metrics.state == ServerState::Leader).then(|| to_log_index(applied.index))
}

/// The voters of the committed configuration still matter while a change is pending.
fn is_only_voter(metrics: &RaftMetrics<TypeConfig>) -> bool {
    [&metrics.membership_config, &metrics.committed_membership_config]
        .iter()
        .all(|stored| stored.membership().get_joint_config().iter().flatten().eq([&metrics.id]))
}

/// The latest time that more than half of them have reached; `None` if there is none.
fn majority_instant(mut moments: Vec<Option<Instant>>) -> Option<Instant> {
    moments.sort_unstable_by(|one, other| other.cmp(one));
    moments.get(moments.len() / 2).copied().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn majority_instant_is_that_of_its_slowest_member() {
        let now = Instant::now();
        let at = |seconds| Some(now + Duration::from_secs(seconds));
        assert_eq!(majority_instant(vec![at(9)]), at(9));
        assert_eq!(majority_instant(vec![at(9), None]), None);
        assert_eq!(majority_instant(vec![at(9), at(2), None]), at(2));
        assert_eq!(majority_instant(vec![at(1), at(9), at(3), at(2)]), at(2));
        assert_eq!(majority_instant(vec![None, at(9), None, at(3), at(7)]), at(3));
        assert_eq!(majority_instant(Vec::new()), None);
    }

    #[test]
    fn an_older_answer_takes_nothing_back() {
        let quorum = QuorumTracker::default();
        let now = Instant::now();
        quorum.record_ack(2, 3, now);
        quorum.record_ack(2, 3, now.checked_sub(Duration::from_secs(1)).unwrap());
        quorum.record_ack(2, 2, now + Duration::from_secs(1));
        assert_eq!(quorum.acknowledged.lock().unwrap().get(&2), Some(&(3, now)));
    }
}
