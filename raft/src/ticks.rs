//! Runs the engine's ticks only while an election can be due.
//!
//! The engine checks its timers five times per heartbeat, which would be the largest cost of an idle node. A leader
//! needs these ticks only for its heartbeats, so this task triggers them instead. Any other member needs them only
//! once its leader has been silent for the shortest election timeout.

use std::sync::Weak;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{RaftState, ServerState};
use tokio::time::{Sleep, sleep};

use crate::adapter::Engine;
use crate::cadence::Cadence;
use crate::clock::to_real_time;
use crate::node::RaftNode;
use crate::types::TypeConfig;

/// How often a leader without peers wakes its engine.
const ALONE_INTERVAL: Duration = Duration::from_millis(500);

/// Follows the node's role until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, raft: Engine, cadence: Cadence) {
    let mut changes = raft.server_metrics();
    while let Some(node) = node.upgrade() {
        let (leads, has_peers) = {
            let now = changes.borrow_and_update();
            let has_peers = now.membership_config.nodes().any(|(id, _)| *id != now.id);
            (now.state == ServerState::Leader, has_peers)
        };
        let pause = if leads {
            let heartbeat = to_real_time(node.config.heartbeat);
            let next = cadence.next_round(if has_peers { heartbeat } else { ALONE_INTERVAL });
            raft.runtime_config().tick(false);
            raft.trigger().heartbeat().await.map(|()| next)
        } else {
            node.tick_if_leader_is_silent().await
        };
        drop(node);
        let Ok(pause) = pause else { return };
        tokio::select! {
            biased;
            result = changes.changed() => if result.is_err() { return },
            () = pause => {}
        }
    }
}

impl RaftNode {
    /// Returns the pause before the next call.
    async fn tick_if_leader_is_silent(&self) -> Result<Sleep, Fatal<TypeConfig>> {
        let timeout = self.config.election_min;
        // Each append that the engine accepts renews its vote.
        let renewed_at = self.engine.with_raft_state(RaftState::vote_last_modified).await?;
        let time_left = renewed_at
            .map(|at| (at + timeout).time_until())
            // The only voter elects itself without a timeout.
            .filter(|left| !left.is_zero() && !self.quorum.is_only_voter());
        self.engine.runtime_config().tick(time_left.is_none());
        Ok(sleep(time_left.unwrap_or_else(|| to_real_time(timeout))))
    }
}
