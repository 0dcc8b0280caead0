//! Confirms a leader's term for reads, at less cost than a round of heartbeats: only the nearest
//! majority is asked, and its members answer without their engines.
//!
//! A voter saves its vote before it grants it. So if a majority still has this term in its saved
//! votes, no later leader had been elected when the question was sent.
//!
//! A member that asks for a read index confirms its term in the same message. Of three voters, no other need be asked.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use tokio::time::Instant;

use crate::adapter::convert;
use crate::node::RaftNode;
use crate::transport::Priority;
use crate::transport::service::{SERVICE_CONFIRM_TERM, SERVICE_READ_INDEX};
use crate::wire::latest::{Refusal, Request, Response};

impl RaftNode {
    /// Whether the nearest majority confirms within a heartbeat interval that it is in `term`.
    pub(crate) async fn confirm_term(&self, term: u64, heartbeat: Duration) -> bool {
        let (since, round_trips) = (Instant::now(), self.transport.round_trips());
        let body = Bytes::copy_from_slice(&term.to_be_bytes());
        let request = Request::Service { kind: SERVICE_CONFIRM_TERM, body };
        let request = &request;
        let peers = self.quorum.nearest_majority(&round_trips, heartbeat * 2);
        let calls = peers.into_iter().filter_map(|id| self.peer(id).ok()).map(|peer| async move {
            let response = self.call_peer(&peer, Priority::High, request, heartbeat).await;
            if matches!(response, Ok(Response::Service { .. })) {
                self.quorum.record_ack(peer.id, term, since);
            } else {
                self.quorum.record_failure(peer.id);
            }
        });
        join_all(calls).await;
        self.quorum.has_quorum_since(term, since)
    }

    /// Asks for a read index. The body is this node's current term, if the leader can use it.
    pub(super) fn read_index_request(&self) -> Request {
        match self.saved_vote().filter(|_| self.state.supports_distant_members()) {
            Some(vote) => {
                let body = Bytes::copy_from_slice(&convert::term(&vote).to_be_bytes());
                Request::Service { kind: SERVICE_READ_INDEX, body }
            }
            None => Request::ReadIndex,
        }
    }

    /// Answers [`RaftNode::confirm_term`] of a leader.
    pub(crate) fn handle_confirm_term(&self, term: &[u8]) -> Response {
        if self.saved_vote().is_some_and(|vote| convert::term(&vote).to_be_bytes() == term) {
            Response::Service { body: Bytes::new() }
        } else {
            Response::refused(Refusal::NoLeader, "this node is not in that term")
        }
    }
}
