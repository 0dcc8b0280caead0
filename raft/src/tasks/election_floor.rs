//! Keeps a voter that has just started from electing a log that is behind that of another running voter.
//!
//! Its disk may be an older copy. Only a leader sees acknowledgments, so nobody can tell if the disk was the leader's
//! own. Together with a standby that lags, such a voter would elect a log that lacks acknowledged writes.

use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use crate::adapter::convert;
use crate::engine::clock::to_real_time;
use crate::engine::types::{EngineLogId, EngineVote};
use crate::node::RaftNode;
use crate::transport::Priority;
use crate::wire::latest::{Request, Response, VoteRequest};

/// A voter that has not responded by then counts as down.
const RESPONSE_MAX: Duration = Duration::from_secs(1);
/// Added to two election timeouts. The voter with the longest log may be unable to win, and must not block the others.
const PATIENCE: Duration = Duration::from_secs(5);

/// Follows the logs of the other voters until this node has caught up with a leader.
pub(crate) async fn run(node: Weak<RaftNode>) {
    tokio::select! {
        biased;
        () = wait_for_end(&node) => {}
        () = raise_floor(&node) => {}
    }
    if let Some(node) = node.upgrade() {
        node.election_floor.set(None);
    }
}

async fn wait_for_end(node: &Weak<RaftNode>) {
    while let Some(node) = node.upgrade().filter(|node| !node.staleness.has_been_up_to_date()) {
        if node.started_at.elapsed() > PATIENCE + to_real_time(node.config.election_max * 2) {
            let own = node.log.last().and_then(|(_, id)| convert::decode_log_id(&id).ok());
            if node.leader().is_none() && !node.election_floor.admits(own) {
                tracing::warn!("the voter with the longest log was not elected in time");
            }
            return;
        }
        let pause = node.config.heartbeat;
        drop(node);
        sleep(pause).await;
    }
}

/// A voter that stalls for a moment still has its log, so the floor never falls.
async fn raise_floor(node: &Weak<RaftNode>) {
    let mut floor = None;
    while let Some(node) = node.upgrade() {
        let logs = join_all(node.other_voters().into_iter().map(|id| node.last_entry_of(id))).await;
        floor = floor.max(logs.into_iter().flatten().max());
        node.election_floor.set(floor);
        let pause = node.config.election_min;
        drop(node);
        sleep(pause).await;
    }
}

impl RaftNode {
    /// Empty unless this node is a voter too.
    fn other_voters(&self) -> Vec<u64> {
        let metrics = self.engine.server_metrics();
        let voters: Vec<_> =
            metrics.borrow_watched().membership_config.membership().voter_ids().collect();
        let own = self.config.node_id;
        voters.iter().copied().filter(|id| *id != own && voters.contains(&own)).collect()
    }

    /// The response to a pre-vote has the last entry, and changes nothing.
    async fn last_entry_of(&self, id: u64) -> Option<EngineLogId> {
        let vote = convert::vote(&EngineVote::new(0, self.config.node_id));
        let request = Request::PreVote(VoteRequest { vote, last: None, transfer: false });
        match self.call_peer(&self.peer(id).ok()?, Priority::High, &request, RESPONSE_MAX).await {
            Ok(Response::Vote { last, .. }) => last.map(convert::engine_log_id),
            _ => None,
        }
    }
}
