//! Opens the cipher without waiting for a request, and stops a node that has the wrong root key.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};

use crate::process::cadence::next_round;
use crate::running_node::RunningNode;

const EVERY: Duration = Duration::from_secs(1);

/// Runs until the node has caught up with the leader and still cannot decrypt the keyring.
pub async fn open_cipher(node: Arc<RunningNode>) -> Failure {
    let (keys, raft) = (&node.core.keys, &node.core.raft);
    loop {
        // A new node first replays keyrings that are older than its root key, and a removed one may
        // still receive a newer keyring.
        let is_member = || {
            node.core
                .state
                .read(|view| view.state.cluster_members().contains_key(&node.identity.node_id))
        };
        if keys.cipher().is_none()
            && raft.read_barrier().await.is_ok()
            && let Err(failure) = keys.current()
            && is_member()
        {
            return Failure::new(
                Exit::Fault,
                format!("{failure}; remove the node and join it again"),
            );
        }
        next_round(EVERY).await;
    }
}
