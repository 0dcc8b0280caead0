//! Holds back long commands while a voter has yet to receive what the others have committed.
//!
//! A majority suffices to commit, so one client's large values could otherwise leave the slowest voter ever further behind,
//! and all reads on that voter would fail. Short commands never wait.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use crate::engine::types::to_log_index;
use crate::node::RaftNode;

const SHORT_COMMAND_BYTES: usize = 64 << 10;
/// A voter may lack this many committed bytes.
const BACKLOG_BYTES_MIN: u64 = 1 << 20;
/// A voter that lacks more is catching up after an outage, and nobody waits for it.
const BACKLOG_BYTES_MAX: u64 = 16 << 20;
/// Nor for one that has acknowledged no further entry for this long.
const STALL_MAX: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(10);

/// By voter with a backlog: its last entry, and when it was first seen there.
#[derive(Default)]
pub(crate) struct Backpressure(Mutex<BTreeMap<u64, (u64, Instant)>>);

impl Backpressure {
    /// `backlogs` has the ID, the last entry and the missing bytes of each voter.
    fn applies(&self, backlogs: impl Iterator<Item = (u64, u64, u64)>) -> bool {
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

impl RaftNode {
    pub(super) async fn wait_for_lagging_voters(&self, command_bytes: usize) {
        if command_bytes <= SHORT_COMMAND_BYTES {
            return;
        }
        let deadline = Instant::now() + WAIT_MAX;
        while self.backpressure.applies(self.backlogs().into_iter()) && Instant::now() < deadline {
            sleep(POLL_EVERY).await;
        }
    }

    fn backlogs(&self) -> Vec<(u64, u64, u64)> {
        let metrics = self.engine.metrics();
        let metrics = metrics.borrow_watched();
        let voters =
            metrics.membership_config.membership().voter_ids().filter(|id| *id != metrics.id);
        let positions: Vec<_> = voters
            .filter_map(|id| {
                Some((id, to_log_index((*metrics.replication.as_ref()?.get(&id)?)?.index)))
            })
            .collect();
        let committed = metrics.local_committed.map_or(0, |id| to_log_index(id.index));
        drop(metrics);
        let uncommitted = self.log.bytes_after(committed);
        let backlog =
            |(id, last)| (id, last, self.log.bytes_after(last).saturating_sub(uncommitted));
        positions.into_iter().map(backlog).collect()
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
