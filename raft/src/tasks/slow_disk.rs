//! Keeps a disk that falls behind or hangs from holding up more than it must.
//!
//! While flushes are behind, new entries are throttled before they reach the engine. RocksDB would otherwise
//! block the write, and with it heartbeats or readers. A leader whose sync hangs still sends heartbeats, which
//! prevent an election, so it transfers leadership. It does so only if the others have committed later entries
//! meanwhile: if all disks are slow, another leader would be no better.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use super::cadence::Cadence;
use crate::engine::types::to_log_index;
use crate::handle::RaftHandle;
use crate::node::RaftNode;

const BACKLOG_CHECK_EVERY: Duration = Duration::from_millis(10);
/// Entries wait one check for so many bytes, which lets about 2 MiB per second pass in spite of a backlog. Only a
/// write reveals a failed flush, and only a sync a disk that hangs.
const BYTES_PER_CHECK: usize = 20 << 10;
/// No append waits so long that the leader would give it up.
const BACKLOG_CHECKS_MAX: usize = 50;

const SYNC_CHECK_EVERY: Duration = Duration::from_millis(250);
/// After so many checks without progress a sync hangs. They are counted, since a pause of the process is no
/// fault of the disk.
const SYNC_CHECKS_MAX: u32 = 4;

impl RaftNode {
    /// Holds back entries of that size while a database is behind with its flushes. Otherwise its write would
    /// block, and with it the heartbeats of this thread.
    pub(crate) async fn throttle(&self, bytes: usize) {
        for _ in 0..bytes.div_ceil(BYTES_PER_CHECK).min(BACKLOG_CHECKS_MAX) {
            let is_backlogged = self.log.is_backlogged() || self.state.is_backlogged();
            let was_backlogged = self.is_backlogged.swap(is_backlogged, Ordering::Relaxed);
            if !is_backlogged {
                return;
            }
            if !was_backlogged {
                tracing::warn!(
                    "disk.behind: writes are throttled until flushes have caught up; if this \
                     recurs, give the node a faster disk or more CPU"
                );
            }
            sleep(BACKLOG_CHECK_EVERY).await;
        }
    }

    /// The target of the running sync, if this node leads and the other voters have committed a later entry: they
    /// have begun and ended a sync during this one. That does not happen if all disks are equally slow.
    fn overtaken_sync(&self) -> Option<u64> {
        let committed = self.raft()?.metrics().borrow_watched().local_committed?;
        let target = self.flusher.sync_target();
        (self.is_leader() && target < to_log_index(committed.index)).then_some(target)
    }
}

/// Transfers the leadership when this node's sync hangs, but a majority can do without it. No write would be
/// answered, while the heartbeats would go on and prevent an election.
pub(crate) async fn watch_syncs(node: Weak<RaftNode>, cadence: Cadence) {
    let (mut stuck_at, mut checks) = (None, 0);
    loop {
        cadence.next_round(SYNC_CHECK_EVERY).await;
        let Some(node) = node.upgrade() else { return };
        let target = node.overtaken_sync();
        checks = if target.is_some() && target == stuck_at { checks + 1 } else { 0 };
        stuck_at = target;
        if checks >= SYNC_CHECKS_MAX {
            checks = 0;
            tracing::warn!(
                "disk.hangs: a log sync has stalled; transferring leadership. Check this node's \
                 disk"
            );
            if let Err(error) = RaftHandle(node).transfer_leader(None).await {
                tracing::warn!(%error, "disk.hangs: the leadership transfer was not confirmed");
            }
        }
    }
}
