//! Decides whether a voter lags by so little, and still progresses, that long commands should wait for it.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A voter may lack this many committed bytes.
const BACKLOG_BYTES_MIN: u64 = 1 << 20;
/// A voter that lacks more is catching up after an outage, and nobody waits for it.
const BACKLOG_BYTES_MAX: u64 = 16 << 20;
/// Nor for one that has acknowledged no further entry for this long.
const STALL_MAX: Duration = Duration::from_secs(1);

/// By voter with a backlog: its last entry, and when it was first seen there.
#[derive(Default)]
pub(crate) struct Backpressure(Mutex<BTreeMap<u64, (u64, Instant)>>);

impl Backpressure {
    /// `backlogs` has the ID, the last entry and the missing bytes of each voter.
    pub(crate) fn applies(&self, backlogs: impl Iterator<Item = (u64, u64, u64)>) -> bool {
        let mut behind = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lagging =
            backlogs.filter(|(.., bytes)| (BACKLOG_BYTES_MIN..BACKLOG_BYTES_MAX).contains(bytes));
        let position = |(voter, last, _)| {
            let unchanged = behind.get(&voter).copied().filter(|(before, _)| *before == last);
            (voter, unchanged.unwrap_or_else(|| (last, Instant::now())))
        };
        *behind = lagging.map(position).collect();
        behind.values().any(|(_, since)| since.elapsed() < STALL_MAX)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_voter_that_lags_a_little_and_progresses_is_awaited() {
        let backpressure = Backpressure::default();
        let applies =
            |last, bytes| backpressure.applies([(2, 90, 0), (3, last, bytes)].into_iter());
        assert!(!applies(10, BACKLOG_BYTES_MIN - 1));
        assert!(!applies(10, BACKLOG_BYTES_MAX));
        assert!(applies(10, BACKLOG_BYTES_MIN));
        advance(STALL_MAX).await;
        assert!(!applies(10, 2 * BACKLOG_BYTES_MIN), "it is down");
        assert!(applies(11, BACKLOG_BYTES_MIN));
    }
}
