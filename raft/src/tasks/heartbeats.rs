//! Triggers a leader's heartbeats. The engine's own timer would not share its wake-ups with the other periodic tasks,
//! and would run at full rate on a node without peers.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use super::cadence::Cadence;
use crate::adapter::Engine;
use crate::engine::clock::to_real_time;

/// Follows the node's role until the engine stops.
pub(crate) async fn run(raft: Engine, interval: Duration, cadence: Cadence) {
    let mut changes = raft.server_metrics();
    loop {
        let leads_peers = {
            let now = changes.borrow_and_update();
            now.state == ServerState::Leader
                && now.membership_config.nodes().any(|(id, _)| *id != now.id)
        };
        let next = cadence.next_round(to_real_time(interval));
        if leads_peers && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        tokio::select! {
            biased;
            result = changes.changed() => if result.is_err() { return },
            () = next, if leads_peers => {}
        }
    }
}
