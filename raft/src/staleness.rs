//! The staleness of this node's state: the time since it was up to date with a leader that had a majority.
//!
//! Each append has the leader's commit index and the time since the leader last had a majority. When this
//! node has applied that index, its state was up to date when the append arrived, minus that time. Appends
//! of a leader that has not committed in its own term are ignored, because its commit index may be too low.
//!
//! The last *contact* with such a leader is tracked separately, once the state has been up to date. It does not wait
//! until entries are applied, so a large command does not make a node look cut off.
//!
//! Contacts without an expiry between them form an unbroken *majority*, which protects the cluster from a recovered copy.
//!
//! After a pause of the process (SIGSTOP, a suspended VM) its buffers hold appends that arrived long ago, so
//! appends are also ignored for a moment after each pause.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Interval of [`Staleness::tick`].
pub(crate) const TICK_INTERVAL: Duration = Duration::from_millis(100);
/// A longer gap between two ticks means that the process was paused.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A longer pause interrupts the majority.
const INTERRUPTION_MIN: Duration = Duration::from_secs(3);
/// How long appends are ignored after a pause. The buffers are empty much sooner.
const IGNORE_AFTER_PAUSE: Duration = Duration::from_secs(1);

/// The period for which the cluster has had a majority without interruption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Majority {
    /// Its length so far.
    pub duration: Duration,
    /// Every log entry with a higher index was committed during it.
    pub began_after: u64,
}

/// A node that has applied `commit` was up to date at `at`.
#[derive(Debug, Clone, Copy)]
struct PendingCommit {
    commit: u64,
    at: Instant,
}

#[derive(Debug, Default)]
struct StalenessState {
    up_to_date_at: Option<Instant>,
    /// When the state was up to date in an earlier run; see [`crate::resume`].
    inherited_at: Option<Instant>,
    contact_at: Option<Instant>,
    /// Since which time and log index there has been contact without an expiry, here or on the node that this one has
    /// it from.
    majority_since: Option<(Instant, u64)>,
    pending: Option<PendingCommit>,
    ticked_at: Option<Instant>,
    ignore_until: Option<Instant>,
}

impl StalenessState {
    /// Whether an append that is read now may have been buffered during a pause.
    fn ignores_appends(&mut self, now: Instant) -> bool {
        if self.ticked_at.is_some_and(|ticked_at| now - ticked_at > PAUSE_MIN) {
            self.ignore_until = Some(now + IGNORE_AFTER_PAUSE);
        }
        self.ignore_until.is_some_and(|until| now < until)
    }
}

/// Tracks the staleness of the state.
#[derive(Debug, Default)]
pub(crate) struct Staleness(Mutex<StalenessState>);

impl Staleness {
    /// Starts with the staleness that is known from an earlier run, if any.
    pub(crate) fn inherit(age: Option<Duration>) -> Self {
        let inherited_at = age.and_then(|age| Instant::now().checked_sub(age));
        Self(Mutex::new(StalenessState { inherited_at, ..StalenessState::default() }))
    }

    /// Records that the inherited staleness, if there is one, has reached at least `age`.
    pub(crate) fn raise_inherited(&self, age: Duration) {
        let mut inner = self.lock_state();
        inner.inherited_at = inner.inherited_at.min(Instant::now().checked_sub(age));
    }

    /// Records an accepted append: received at `at` from a leader that last had a majority `quorum_age`
    /// earlier and had committed up to `commit` (counted from 1).
    pub(crate) fn record_append(
        &self,
        commit: u64,
        at: Instant,
        quorum_age: Duration,
        applied: u64,
    ) {
        let Some(at) = at.checked_sub(quorum_age) else { return };
        let mut inner = self.lock_state();
        if inner.ignores_appends(Instant::now()) {
            return;
        }
        if applied >= commit || inner.contact_at.is_some() {
            inner.contact_at = inner.contact_at.max(Some(at));
        }
        if applied >= commit {
            inner.up_to_date_at = inner.up_to_date_at.max(Some(at));
        } else if inner.pending.is_none() {
            // Keep the oldest: it is the first that will be applied.
            inner.pending = Some(PendingCommit { commit, at });
        }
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
        inner.ignores_appends(now);
        // The only voter of a cluster has a majority again as soon as it resumes.
        if inner.ticked_at.is_some_and(|ticked_at| now - ticked_at > INTERRUPTION_MIN) {
            inner.majority_since = None;
        }
        inner.ticked_at = Some(now);
    }

    /// Records the last applied index.
    pub(crate) fn record_applied(&self, applied: u64) {
        let mut inner = self.lock_state();
        if let Some(promise) = inner.pending
            && applied >= promise.commit
        {
            inner.up_to_date_at = inner.up_to_date_at.max(Some(promise.at));
            inner.contact_at = inner.contact_at.max(Some(promise.at));
            inner.pending = None;
        }
    }

    /// Time since the state was known to be up to date.
    pub(crate) fn age(&self) -> Option<Duration> {
        let inner = self.lock_state();
        inner.up_to_date_at.max(inner.inherited_at).map(|at| at.elapsed())
    }

    /// Time since the last contact with a leader that had a majority; `None` until the state was up to date,
    /// and after the contact has expired.
    pub(crate) fn contact_age(&self) -> Option<Duration> {
        self.lock_state().contact_at.map(|at| at.elapsed())
    }

    fn lock_state(&self) -> MutexGuard<'_, StalenessState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn staleness_counts_from_applied_commit_and_adds_leader_age() {
        let level = Staleness::default();
        assert_eq!(level.age(), None);
        level.record_append(5, Instant::now(), Duration::from_secs(2), 5);
        assert_eq!(level.age(), Some(Duration::from_secs(2)));

        tokio::time::advance(Duration::from_secs(3)).await;
        level.record_append(9, Instant::now(), Duration::ZERO, 5);
        assert_eq!(level.age(), Some(Duration::from_secs(5)), "9 is not applied yet");
        tokio::time::advance(Duration::from_secs(1)).await;
        level.record_applied(8);
        assert_eq!(level.age(), Some(Duration::from_secs(6)));
        level.record_applied(9);
        assert_eq!(level.age(), Some(Duration::from_secs(1)), "level when the append came");
    }

    #[tokio::test(start_paused = true)]
    async fn contact_counts_once_caught_up_and_does_not_wait_for_apply() {
        let staleness = Staleness::default();
        staleness.record_append(5, Instant::now(), Duration::ZERO, 2);
        assert_eq!(staleness.contact_age(), None, "still catching up");
        staleness.record_applied(5);
        tokio::time::advance(Duration::from_secs(9)).await;
        assert_eq!(staleness.contact_age(), Some(Duration::from_secs(9)));
        staleness.record_append(6, Instant::now(), Duration::from_secs(1), 5);
        assert_eq!(staleness.contact_age(), Some(Duration::from_secs(1)));
        assert_eq!(staleness.age(), Some(Duration::from_secs(9)));
        for (limit_ms, is_known) in [(1_000, true), (999, false), (60_000, false)] {
            staleness.expire_contact(Duration::from_millis(limit_ms), 6);
            assert_eq!(staleness.contact_age().is_some(), is_known, "{limit_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn appends_buffered_during_pause_do_not_reset_staleness() {
        let level = Staleness::default();
        level.tick();
        level.record_append(5, Instant::now(), Duration::ZERO, 5);
        tokio::time::advance(Duration::from_mins(1)).await;
        level.record_append(5, Instant::now(), Duration::ZERO, 5);
        level.tick();
        level.record_append(5, Instant::now(), Duration::ZERO, 5);
        assert_eq!(level.age(), Some(Duration::from_mins(1)));
        for _ in 0..11 {
            tokio::time::advance(TICK_INTERVAL).await;
            level.tick();
        }
        level.record_append(5, Instant::now(), Duration::ZERO, 5);
        assert_eq!(level.age(), Some(Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn majority_outlasts_an_election_but_not_an_outage() {
        let (staleness, second) = (Staleness::default(), Duration::from_secs(1));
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
