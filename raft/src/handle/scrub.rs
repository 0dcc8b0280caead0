//! Removes destroyed values from this node's files: rewrites the state, replaces the snapshot, and then purges and
//! rewrites the log.

use std::sync::Arc;
use std::time::Duration;

use conclave_storage::{SeededBug, StorageError};
use openraft::async_runtime::WatchReceiver;
use tokio::time::{Instant, sleep};

use super::RaftHandle;
use crate::adapter::Engine;
use crate::engine::runtime::run_blocking;
use crate::engine::types::to_log_index;

const POLL_EVERY: Duration = Duration::from_millis(100);
/// A scrub does not wait for a member that has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Nor for one that acknowledges no entry for this long, as on a full disk.
const STALL_MAX: Duration = Duration::from_secs(5);
/// How long a scrub waits for readers, backups and snapshot transfers to release the old files.
const WAIT_MAX: Duration = Duration::from_mins(10);

/// Why a scrub has not finished. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum ScrubError {
    /// The node is shutting down.
    #[error("this node has stopped")]
    Closed,
    /// Something still uses the old data.
    #[error("timed out waiting for {0}")]
    TimedOut(&'static str),
    /// The disk has failed, or the state was replaced.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl RaftHandle {
    /// Returns the entry up to which destroyed values are gone from this node's files. Writes continue meanwhile.
    ///
    /// # Errors
    /// [`ScrubError`].
    pub async fn scrub(&self) -> Result<u64, ScrubError> {
        let (node, scrub) = (&self.0, self.0.state.begin_scrub());
        let engine = || node.raft().ok_or(ScrubError::Closed);
        // Not only up to the destruction: a retry or a reseal can carry the value in a later entry.
        let applied = node.state.applied_index();

        let wait = Wait::new("requests that began before the value was destroyed");
        while !scrub.has_no_readers() {
            wait.pause().await?;
        }
        let step = scrub.clone();
        let (mut replaced, old_snapshots) = blocking(move || step.rewrite()).await?;

        let wait = Wait::new("a snapshot");
        while scrub.snapshots_built() == old_snapshots {
            engine()?.trigger().snapshot().await.map_err(|_| ScrubError::Closed)?;
            wait.pause().await?;
        }

        // They would otherwise need a snapshot, in which the rewritten files are all new. None can prevent the scrub.
        let wait = Wait::new("members that are catching up");
        let (mut positions, mut progressed_at) = (Vec::new(), Instant::now());
        while engine()?.metrics().borrow_watched().state.is_leader() {
            let current = node.quorum.live_positions_before(applied, SILENCE_MAX);
            if current != positions {
                (positions, progressed_at) = (current, Instant::now());
            }
            let is_progressing = !positions.is_empty() && progressed_at.elapsed() < STALL_MAX;
            if !(is_progressing || node.catch_ups.lack(applied)) || wait.pause().await.is_err() {
                break;
            }
        }

        let wait = Wait::new("the log to be purged");
        while node.log.last_purged().map_or(0, |(index, _)| index) < applied
            && !node.state.fail_points().has_bug(SeededBug::ScrubKeepsLog)
        {
            engine()?
                .trigger()
                .purge_log(applied - to_log_index(0))
                .await
                .map_err(|_| ScrubError::Closed)?;
            // A leader postpones the purge of entries that it is sending. If it then loses its leadership, the
            // engine ignores the same request, and purges only after a newer snapshot.
            if is_snapshot_of_earlier_term(engine()?) {
                engine()?.trigger().snapshot().await.map_err(|_| ScrubError::Closed)?;
            }
            wait.pause().await?;
        }
        let log = Arc::clone(&node.log);
        replaced.extend(blocking(move || log.rewrite()).await?);

        let wait = Wait::new("backups and snapshot transfers");
        loop {
            let (step, replaced) = (scrub.clone(), replaced.clone());
            if blocking(move || step.finish(&replaced)).await? {
                return Ok(scrub.index);
            }
            wait.pause().await?;
        }
    }
}

fn is_snapshot_of_earlier_term(engine: &Engine) -> bool {
    let metrics = engine.metrics();
    let metrics = metrics.borrow_watched();
    metrics.snapshot.map(|id| id.leader_id) < metrics.last_applied.map(|id| id.leader_id)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, ScrubError> {
    Ok(run_blocking(work).await.map_err(|_| ScrubError::Closed)??)
}

struct Wait {
    what: &'static str,
    deadline: Instant,
}

impl Wait {
    fn new(what: &'static str) -> Self {
        Self { what, deadline: Instant::now() + WAIT_MAX }
    }

    async fn pause(&self) -> Result<(), ScrubError> {
        sleep(POLL_EVERY).await;
        if Instant::now() < self.deadline { Ok(()) } else { Err(ScrubError::TimedOut(self.what)) }
    }
}
