//! Schedules this node's scrubs, which remove destroyed values from its files.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conclave_raft::RaftHandle;
use conclave_storage::StateStore;
use tokio::time::{Instant, sleep};

use crate::process::cadence::next_round;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A scrub rewrites all values, so it is repeated this rarely unless somebody waits for it.
const PAUSE: Duration = Duration::from_mins(30);
const RETRY_AFTER: Duration = Duration::from_secs(5);

pub(crate) struct Scrubber {
    state: StateStore,
    /// The newest entry for whose scrub somebody waits.
    requested: AtomicU64,
}

impl Scrubber {
    pub(crate) fn new(state: StateStore) -> Self {
        Self { state, requested: AtomicU64::new(0) }
    }

    /// Whether the values that were destroyed up to an entry are gone. If not, a scrub starts at once.
    pub(crate) fn request(&self, index: u64) -> bool {
        self.requested.fetch_max(index.min(self.state.last_destroy()), Ordering::Relaxed);
        self.is_done(index)
    }

    fn is_done(&self, index: u64) -> bool {
        index == 0 || self.state.scrubbed_index().is_ok_and(|scrubbed| scrubbed >= index)
    }

    pub(crate) async fn run(&self, raft: &RaftHandle) {
        let mut next = Instant::now();
        loop {
            next_round(CHECK_EVERY).await;
            let due = if Instant::now() >= next {
                self.state.last_destroy()
            } else {
                // A new timeline may lack the destruction that was requested.
                self.requested.load(Ordering::Relaxed).min(self.state.last_destroy())
            };
            if self.is_done(due) {
                continue;
            }
            match raft.scrub().await {
                Ok(index) => {
                    tracing::info!(index, "scrub.finished");
                    next = Instant::now() + PAUSE;
                }
                Err(error) => {
                    tracing::warn!(%error, "scrub.failed; will retry");
                    sleep(RETRY_AFTER).await;
                }
            }
        }
    }
}
