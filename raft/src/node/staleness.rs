//! The staleness of this node's state: the time since it was up to date with a leader that had a majority.
//!
//! A member regularly asks the leader for a read index ([`crate::tasks::sync_check`]), which covers everything that was
//! committed before the question. Once the member has applied that index, its state was up to date *when it asked*.
//! That moment is from its own clock, so a slow link, a full buffer or a pause can only overstate the staleness.
//!
//! The last *contact* with such a leader is tracked separately, once the state has been up to date. It does not wait
//! until entries are applied, so a large command does not make a node look cut off.
//!
//! Contacts without an expiry between them form an unbroken *majority*, which protects the cluster from a recovered copy.
//!
//! A message from the leader cannot replace the member's own question, because it may have waited in a buffer for any
//! length of time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::adapter::AppliedIndex;

/// Interval of [`Staleness::tick`].
pub(crate) const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// A longer gap between two ticks means that the process was paused, and interrupts the majority.
const INTERRUPTION_MIN: Duration = Duration::from_secs(3);
/// Most read indexes that wait to be applied.
const PENDING_MAX: usize = 4096;

/// The period for which the cluster has had a majority without interruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Majority {
    /// Its length so far.
    pub duration: Duration,
    /// Every log entry with a higher index was committed during it.
    pub began_after: u64,
}

#[derive(Debug, Default)]
struct StalenessState {
    up_to_date_at: Option<Instant>,
    /// When the state was up to date in an earlier run; see [`crate::node::resume`].
    inherited_at: Option<Instant>,
    contact_at: Option<Instant>,
    /// Since which time and log index there has been contact without an expiry, here or on the node that this one has
    /// it from.
    majority_since: Option<(Instant, u64)>,
    /// Read indexes that are not applied yet, and when they were asked for.
    pending: BTreeMap<u64, Instant>,
    ticked_at: Option<Instant>,
}

/// Tracks the staleness of the state.
pub(crate) struct Staleness {
    state: Mutex<StalenessState>,
    applied: Arc<AppliedIndex>,
}

impl Staleness {
    /// Starts with the staleness that is known from an earlier run, if any.
    pub(crate) fn new(applied: Arc<AppliedIndex>, inherited: Option<Duration>) -> Self {
        let inherited_at = inherited.and_then(|age| Instant::now().checked_sub(age));
        let state = Mutex::new(StalenessState { inherited_at, ..StalenessState::default() });
        Self { state, applied }
    }

    /// Records that the inherited staleness, if there is one, has reached at least `age`.
    pub(crate) fn raise_inherited(&self, age: Duration) {
        let mut inner = self.lock_state();
        inner.inherited_at = inner.inherited_at.min(Instant::now().checked_sub(age));
    }

    /// Records the read index that a leader has returned for a question from `asked_at`.
    pub(crate) fn record_read_index(&self, index: u64, asked_at: Instant) {
        let mut inner = self.lock_state();
        inner.contact_at = inner.contact_at.map(|at| at.max(asked_at));
        if inner.pending.len() >= PENDING_MAX {
            inner.pending.pop_last();
        }
        let at = inner.pending.entry(index).or_insert(asked_at);
        *at = asked_at.max(*at);
    }

    /// Records that this node, as the leader, had a majority `quorum_age` ago.
    pub(crate) fn record_quorum(&self, quorum_age: Duration, is_up_to_date: bool) {
        let (mut inner, at) = (self.lock_state(), Instant::now().checked_sub(quorum_age));
        inner.contact_at = inner.contact_at.max(at);
        if is_up_to_date {
            inner.up_to_date_at = inner.up_to_date_at.max(at);
        }
    }

    /// Forgets the last contact if it is older than `limit`. The next one counts once this node has caught up again.
    pub(crate) fn expire_contact(&self, limit: Duration, last_index: u64) {
        let mut inner = self.lock_state();
        inner.contact_at.take_if(|at| at.elapsed() > limit);
        inner.majority_since =
            inner.contact_at.map(|at| inner.majority_since.unwrap_or((at, last_index)));
    }

    pub(crate) fn majority(&self) -> Option<Majority> {
        let (since, began_after) = self.lock_state().majority_since?;
        Some(Majority { duration: since.elapsed(), began_after })
    }

    /// Records that another member has seen the current majority for longer.
    pub(crate) fn extend_majority(&self, other: Majority) {
        let mut inner = self.lock_state();
        if let (Some((since, index)), Some(other_since)) =
            (inner.majority_since, Instant::now().checked_sub(other.duration))
        {
            inner.majority_since = Some((since.min(other_since), index.min(other.began_after)));
        }
    }

    /// Forgets that the state was ever up to date, because its timeline has been replaced.
    pub(crate) fn forget(&self) {
        *self.lock_state() = StalenessState::default();
    }

    /// Records that the process is running. Call it every [`TICK_INTERVAL`].
    pub(crate) fn tick(&self) {
        let mut inner = self.lock_state();
        let now = Instant::now();
        // The only voter of a cluster has a majority again as soon as it resumes.
        if inner.ticked_at.is_some_and(|ticked_at| now - ticked_at > INTERRUPTION_MIN) {
            inner.majority_since = None;
        }
        inner.ticked_at = Some(now);
    }

    /// Time since the state was known to be up to date, by the monotonic clock.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.age_by(|at| at.elapsed())
    }

    /// Like [`Self::age`], with another measure for this run. The inherited age already follows the machine's clocks.
    pub(crate) fn age_by(&self, time_since: impl FnOnce(Instant) -> Duration) -> Option<Duration> {
        let inner = self.lock_state();
        inner.up_to_date_at.map(time_since).or_else(|| inner.inherited_at.map(|at| at.elapsed()))
    }

    /// Whether the state has been up to date since this node started.
    pub(crate) fn has_been_up_to_date(&self) -> bool {
        self.lock_state().up_to_date_at.is_some()
    }

    /// Time since the last contact with a leader that had a majority; `None` until the state was up to date,
    /// and after the contact has expired.
    pub(crate) fn contact_age(&self) -> Option<Duration> {
        self.lock_state().contact_at.map(|at| at.elapsed())
    }

    /// Also counts the read indexes that have been applied since the last call.
    fn lock_state(&self) -> MutexGuard<'_, StalenessState> {
        let mut inner = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(first) = inner.pending.first_entry()
            && *first.key() <= *self.applied.borrow()
        {
            let at = Some(first.remove());
            inner.up_to_date_at = inner.up_to_date_at.max(at);
            inner.contact_at = inner.contact_at.max(at);
        }
        inner
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn having_applied(index: u64) -> Staleness {
        Staleness::new(Arc::new(AppliedIndex::new(index)), None)
    }

    #[tokio::test(start_paused = true)]
    async fn staleness_counts_from_the_question_for_the_last_applied_read_index() {
        let staleness = having_applied(4);
        for index in [5, 7, 9] {
            staleness.record_read_index(index, Instant::now());
            tokio::time::advance(SECOND).await;
        }
        assert_eq!(staleness.age(), None);
        for (applied, seconds) in [(5, 3), (6, 3), (8, 2), (9, 1)] {
            staleness.applied.send_replace(applied);
            assert_eq!(staleness.age(), Some(seconds * SECOND), "{applied}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn contact_counts_once_caught_up_and_does_not_wait_for_apply() {
        let staleness = having_applied(2);
        staleness.record_read_index(5, Instant::now());
        assert_eq!(staleness.contact_age(), None, "still catching up");
        staleness.applied.send_replace(5);
        tokio::time::advance(9 * SECOND).await;
        assert_eq!(staleness.contact_age(), Some(9 * SECOND));
        staleness.record_read_index(6, Instant::now() - SECOND);
        assert_eq!(staleness.contact_age(), Some(SECOND));
        assert_eq!(staleness.age(), Some(9 * SECOND));
        for (limit_ms, is_known) in [(1_000, true), (999, false), (60_000, false)] {
            staleness.expire_contact(Duration::from_millis(limit_ms), 6);
            assert_eq!(staleness.contact_age().is_some(), is_known, "{limit_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn response_buffered_during_pause_does_not_reset_staleness() {
        let (staleness, asked_at) = (having_applied(5), Instant::now());
        tokio::time::advance(60 * SECOND).await;
        staleness.record_read_index(5, asked_at);
        assert_eq!(staleness.age(), Some(60 * SECOND));
        staleness.record_read_index(5, Instant::now());
        staleness.record_read_index(5, asked_at);
        assert_eq!(staleness.age(), Some(Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn majority_outlasts_an_election_but_not_an_outage() {
        let (staleness, second) = (having_applied(0), SECOND);
        let contact_after = async |gap, last_index| {
            tokio::time::advance(gap).await;
            staleness.expire_contact(3 * second, last_index);
            staleness.record_quorum(Duration::ZERO, true);
            staleness.expire_contact(3 * second, last_index);
            staleness.majority().unwrap()
        };
        let majority = |seconds, began_after| Majority { duration: seconds * second, began_after };
        staleness.extend_majority(majority(9_u32, 1));
        assert_eq!(contact_after(second, 10).await, majority(0, 10));
        assert_eq!(contact_after(2 * second, 20).await, majority(2, 10));
        staleness.extend_majority(majority(5, 4));
        staleness.extend_majority(majority(1, 15));
        assert_eq!(contact_after(second, 30).await, majority(6, 4));
        assert_eq!(contact_after(4 * second, 40).await, majority(0, 40));
    }
}
