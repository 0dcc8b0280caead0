//! While a node has no majority, checks whether the log has forked; see [`crate::node::conflict`].

use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;

use super::cadence::Cadence;
use crate::node::RaftNode;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    while let Some(node) = node.upgrade() {
        if node.has_majority() {
            node.forget_conflict();
        } else {
            join_all(node.other_voters().into_iter().map(|voter| node.compare_with(voter))).await;
        }
        node.review_disk_refusal().await;
        drop(node);
        cadence.next_round(CHECK_INTERVAL).await;
    }
}
