//! Decides when to build a snapshot and how much of the log to keep. The engine builds one after a
//! number of entries; this module also does after a number of bytes, because a few thousand large
//! policies would otherwise fill the disk. After a snapshot the log is purged, except for the last
//! entries before it, which members need to catch up after a short outage, and those that a member
//! [will need](crate::adapter::catch_up) after an earlier snapshot.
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
/// For members that are catching up, the log keeps this many times as many bytes as usual.
const CATCH_UP_FACTOR: u64 = 4;

/// Builds snapshots and purges the log until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, raft: Engine, cadence: Cadence) {
    let mut purged_for = (0, false);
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
            let in_sync = last_to_purge(&node, applied);
            let positions = node.catch_ups.positions(|member| matched(&raft, member), in_sync);
            let needed = oldest_needed(&node, snapshot, positions);
            if purged_for != (snapshot, needed.is_some()) {
                purge(&node, &raft, snapshot, needed).await?;
                purged_for = (snapshot, needed.is_some());
            }
            Ok::<(), Fatal<TypeConfig>>(())
        };
        if looked.await.is_err() {
            return;
        }
    }
}

fn matched(raft: &Engine, member: u64) -> u64 {
    let metrics = raft.metrics();
    let matched =
        metrics.borrow_watched().replication.as_ref().and_then(|all| *all.get(&member)?);
    matched.map_or(0, |id| to_log_index(id.index))
}

/// The oldest of these positions from which the log can afford to keep all entries.
fn oldest_needed(node: &RaftNode, snapshot: u64, positions: Vec<u64>) -> Option<u64> {
    let bytes_max = node.config.bytes_kept.saturating_mul(CATCH_UP_FACTOR);
    let is_affordable = |position: &u64| {
        !node.is_disk_full() && *position >= node.log.entry_before(snapshot, bytes_max).unwrap_or(0)
    };
    positions.into_iter().filter(is_affordable).min()
}

/// The last entry that is normally purged after a snapshot at this index.
fn last_to_purge(node: &RaftNode, snapshot: u64) -> u64 {
    let by_count = snapshot.saturating_sub(node.config.entries_kept);
    by_count.max(node.log.entry_before(snapshot, node.config.bytes_kept).unwrap_or(0))
}

/// Purges the entries before a snapshot that need not be kept.
async fn purge(
    node: &RaftNode,
    raft: &Engine,
    snapshot: u64,
    needed: Option<u64>,
) -> Result<(), Fatal<TypeConfig>> {
    let last = last_to_purge(node, snapshot).min(needed.unwrap_or(u64::MAX));
    node.catch_ups.note_purge(last);
    // The engine counts from 0. It delays the purge while it sends these entries to a peer.
    match last.checked_sub(to_log_index(0)) {
        Some(last) => raft.trigger().purge_log(last).await,
        None => Ok(()),
    }
}
