//! Tracks the members that are catching up from a snapshot, so that the leader keeps the entries that follow it.
//!
//! Otherwise a member whose transfer takes longer than the interval between snapshots would need one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// After a transfer, a member that makes no progress for this long is given up.
const STALL_MAX: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(crate) struct CatchUps {
    by_member: Mutex<BTreeMap<u64, CatchUp>>,
    /// The last entry of the latest purge, and the members whose transfer it has stopped.
    purged: Mutex<(u64, BTreeSet<u64>)>,
}

struct CatchUp {
    /// The last entry that the member has, or will get from the snapshot.
    index: u64,
    /// `None` during the transfer.
    progressed_at: Option<Instant>,
}

/// Held during the transfer of a snapshot.
pub(super) struct Transfer<'a>(&'a CatchUps, u64);

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        if let Some(catch_up) = self.0.lock().get_mut(&self.1) {
            catch_up.progressed_at = Some(Instant::now());
        }
    }
}

impl CatchUps {
    pub(super) fn begin(&self, member: u64, snapshot: u64) -> Transfer<'_> {
        self.lock().insert(member, CatchUp { index: snapshot, progressed_at: None });
        Transfer(self, member)
    }

    pub(crate) fn note_purge(&self, last: u64) {
        *self.purged.lock().unwrap_or_else(PoisonError::into_inner) = (last, BTreeSet::new());
    }

    /// Whether entries after this snapshot have been purged. Each purge is reported once for each member, so it cannot
    /// prevent a transfer for good.
    pub(super) fn is_outdated(&self, member: u64, snapshot: u64) -> bool {
        let (last, stopped) = &mut *self.purged.lock().unwrap_or_else(PoisonError::into_inner);
        *last > snapshot && stopped.insert(member)
    }

    /// The last entry of each member that is still catching up. `matched` is what a member has acknowledged, and one that
    /// has reached `in_sync` needs no more than the log keeps anyway.
    pub(crate) fn positions(&self, matched: impl Fn(u64) -> u64, in_sync: u64) -> Vec<u64> {
        let mut all = self.lock();
        all.retain(|member, catch_up| {
            let matched = matched(*member);
            if matched > catch_up.index {
                *catch_up = CatchUp { index: matched, progressed_at: Some(Instant::now()) };
            }
            matched < in_sync.max(catch_up.index)
                && catch_up.progressed_at.is_none_or(|at| at.elapsed() < STALL_MAX)
        });
        all.values().map(|catch_up| catch_up.index).collect()
    }

    /// Whether a member that is catching up has yet to receive this entry.
    pub(crate) fn lack(&self, index: u64) -> bool {
        self.lock().values().any(|catch_up| catch_up.index < index)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, CatchUp>> {
        self.by_member.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[test]
    fn purge_stops_one_transfer_of_an_older_snapshot_to_each_member() {
        let all = CatchUps::default();
        for _ in 0..2 {
            all.note_purge(100);
            assert!(!all.is_outdated(2, 100));
            assert_eq!(
                [2, 3, 2, 3].map(|member| all.is_outdated(member, 99)),
                [true, true, false, false]
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn member_is_tracked_until_it_is_in_sync_or_stalls() {
        let all = CatchUps::default();
        let transfers = [all.begin(2, 100), all.begin(3, 110)];
        advance(10 * STALL_MAX).await;
        assert_eq!(all.positions(|_| 0, 500), [100, 110]);
        drop(transfers);
        advance(STALL_MAX / 2).await;
        assert_eq!(all.positions(|member| if member == 2 { 200 } else { 110 }, 500), [200, 110]);
        advance(STALL_MAX / 2).await;
        assert_eq!(all.positions(|_| 110, 500), [200]);
        assert!(all.positions(|_| 500, 500).is_empty());
    }
}
