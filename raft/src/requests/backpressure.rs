//! Holds back long commands while a voter has yet to receive what the others have committed.
//!
//! A majority suffices to commit, so one client's large values could otherwise leave the slowest voter ever further behind,
//! and all reads on that voter would fail. Short commands never wait, nor do those of a sequence, whose waits would add up.

use std::time::Duration;

use conclave_storage::state::stages::is_sent_in_turn;
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use crate::engine::types::to_log_index;
use crate::node::RaftNode;

const SHORT_COMMAND_BYTES: usize = 64 << 10;
const WAIT_MAX: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(10);

impl RaftNode {
    pub(super) async fn wait_for_lagging_voters(&self, command: &[u8]) {
        let applies = || self.backpressure.applies(self.backlogs().into_iter());
        if command.len() <= SHORT_COMMAND_BYTES || !applies() || is_sent_in_turn(command) {
            return;
        }
        let deadline = Instant::now() + WAIT_MAX;
        while applies() && Instant::now() < deadline {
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
