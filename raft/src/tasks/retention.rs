//! Decides when to build a snapshot and how much of the log to keep. The engine builds one after a
//! number of entries; this module also does after a number of bytes, because a few thousand large
//! policies would otherwise fill the disk. After a snapshot the log is purged, except for the last
//! entries before it, which members need to catch up after a short outage.
//!
//! A snapshot flushes the state and hashes its new files. Each node uses a different interval, because one
//! busy voter delays no write, but a busy majority does.

use std::sync::Weak;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;

use super::cadence::Cadence;
use crate::adapter::Engine;
use crate::engine::types::{TypeConfig, to_log_index};
use crate::node::RaftNode;

/// How often the log is checked.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Builds snapshots and purges the log until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, raft: Engine, cadence: Cadence) {
    let mut purged_for = 0;
    loop {
        cadence.next_round(LOOK_EVERY).await;
        let Some(node) = node.upgrade() else { return };
        let snapshot =
            raft.metrics().borrow_watched().snapshot.map_or(0, |id| to_log_index(id.index));
        let looked = async {
            let applied = *node.applied.borrow();
            let bytes =
                node.log.bytes_after(snapshot).saturating_sub(node.log.bytes_after(applied));
            if bytes >= node.config.snapshot_bytes {
                // The engine ignores this while it builds a snapshot.
                raft.trigger().snapshot().await?;
            }
            if snapshot > purged_for {
                purge(&node, &raft, snapshot).await?;
                purged_for = snapshot;
            }
            Ok::<(), Fatal<TypeConfig>>(())
        };
        if looked.await.is_err() {
            return;
        }
    }
}

/// Purges the entries before a snapshot that need not be kept.
async fn purge(node: &RaftNode, raft: &Engine, snapshot: u64) -> Result<(), Fatal<TypeConfig>> {
    let by_count = snapshot.saturating_sub(node.config.entries_kept);
    let by_bytes = node.log.entry_before(snapshot, node.config.bytes_kept).unwrap_or(0);
    let last = by_count.max(by_bytes);
    // The engine counts from 0. It delays the purge while it sends these entries to a peer.
    match last.checked_sub(to_log_index(0)) {
        Some(last) => raft.trigger().purge_log(last).await,
        None => Ok(()),
    }
}
