//! Read barriers: one round to a majority for all waiting reads of a node. Nodes other than the
//! leader ask the leader, once for all of their own reads.
//!
//! A read that arrives during a round waits for the next one, because a round only covers what was committed
//! when it started. Under load the rounds are spaced out, so that their number does not grow with the reads. Between
//! distant members they overlap, so that a read does not wait for the end of the previous round.
//!
//! A single voter has nobody to ask. Its rounds are never spaced out, and most of its reads need none.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::join;
use openraft::ReadPolicy;
use openraft::errors::RaftError;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::pacer::Pacer;
use crate::engine::clock::to_real_time;
use crate::engine::types::to_log_index;
use crate::error::ReadError;
use crate::node::RaftNode;
use crate::node::waiting::{PendingRead, WaitingList};
use crate::transport::Priority;
use crate::wire::latest::Response;

/// Under load a round starts when this many reads wait for it ...
const ROUND_READS: usize = 32;
/// ... or this long after the last one. This is the latency that load may add to a read.
const ROUND_INTERVAL: Duration = Duration::from_millis(1);
/// How long a round in flight holds back the next one.
const ROUND_SLOT_MAX: Duration = Duration::from_millis(4);
/// Most rounds in flight, as while the leader does not respond.
const ROUNDS_MAX: usize = 64;

/// Runs round after round until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, reads: Arc<WaitingList<PendingRead>>) {
    let mut pacer = Pacer::new(ROUND_READS, ROUND_INTERVAL);
    let mut slow_rounds = JoinSet::new();
    loop {
        while slow_rounds.try_join_next().is_some() {}
        if slow_rounds.len() >= ROUNDS_MAX {
            slow_rounds.join_next().await;
        }
        if node.upgrade().is_some_and(|node| node.quorum.is_only_voter()) {
            reads.wait_for(1).await;
        } else {
            pacer.next_group(&reads).await;
        }
        let waiting = reads.take_all();
        let Some(node) = node.upgrade() else { return };
        let mut round = Box::pin(answer_round(node, waiting));
        if timeout(ROUND_SLOT_MAX, &mut round).await.is_err() {
            slow_rounds.spawn(round);
        }
    }
}

async fn answer_round(node: Arc<RaftNode>, waiting: Vec<PendingRead>) {
    let answer = node.remote_read_index().await;
    drop(node);
    for read in waiting {
        // The caller may have given up.
        drop(read.send(answer.clone()));
    }
}

impl RaftNode {
    /// Waits for an index that covers everything committed before this call.
    pub(crate) async fn wait_read_index(&self) -> Result<u64, ReadError> {
        // Nothing is committed, not even a change of voters, before the only voter has synced it.
        if let Some(applied) = self.quorum.applied_by_only_voter()
            && !self.flusher.is_synced(applied + 1)
        {
            return Ok(applied);
        }
        let (read, answer) = oneshot::channel();
        self.reads.push(read);
        answer.await.unwrap_or(Err(ReadError::Closed))
    }

    /// Confirms with a majority that this node is the leader, and returns the index that a read must see.
    pub(crate) async fn leader_read_index(&self) -> Result<u64, ReadError> {
        let raft = self.raft().ok_or(ReadError::Closed)?;
        if self.tweaks.stale_reads {
            return Ok(*self.applied.borrow());
        }
        let no_leader = || ReadError::NoLeader { leader: self.leader() };
        let (Some(term), since) = (self.quorum.leading_term(), Instant::now()) else {
            return Err(no_leader());
        };
        let confirmed = async {
            // The engine vouches for this node's own vote, `confirm_term` for those of the others.
            // The lease only keeps the engine from starting a round of its own.
            let index = raft.get_read_log_id(ReadPolicy::LeaseRead);
            let term_holds = self.confirm_term(term, to_real_time(self.config.heartbeat));
            if let (true, Ok((read_log_id, _))) = join(term_holds, index).await {
                return Ok(to_log_index(read_log_id.index()));
            }
            let index = match raft.get_read_log_id(ReadPolicy::ReadIndex).await {
                Ok((read_log_id, _)) => to_log_index(read_log_id.index()),
                Err(RaftError::APIError(_)) => return Err(no_leader()),
                Err(RaftError::Fatal(_)) => return Err(ReadError::Closed),
            };
            // The engine's own confirmation is not reliable; see `quorum`.
            self.quorum.wait_quorum_since(term, since).await;
            Ok(index)
        };
        tokio::select! {
            biased;
            confirmed = timeout(self.config.read_timeout, confirmed) => {
                confirmed.unwrap_or_else(|_late| Err(no_leader()))
            }
            // This node has lost leadership.
            () = self.wait_leader_change(self.config.node_id) => Err(no_leader()),
        }
    }

    /// As [`Self::leader_read_index`], for a member that was in `term` when it asked. If the two are a majority, the
    /// question is the confirmation. It confirms no other read, because it may have been under way for any length of time.
    pub(crate) async fn read_index_for(&self, member: u64, term: u64) -> Result<u64, ReadError> {
        let raft = self.raft().ok_or(ReadError::Closed)?;
        if self.tweaks.any_two_are_a_majority && self.quorum.leading_term() == Some(term) {
            return Ok(*self.applied.borrow());
        }
        if self.quorum.is_majority_with(member)
            && let Ok((read_log_id, _)) = raft.get_read_log_id(ReadPolicy::LeaseRead).await
            && read_log_id.log_id().leader_id.term == term
            // The voters may have changed meanwhile.
            && self.quorum.is_majority_with(member)
        {
            return Ok(to_log_index(read_log_id.index()));
        }
        self.leader_read_index().await
    }

    /// Asks the leader for the index that a read must see.
    async fn remote_read_index(&self) -> Result<u64, ReadError> {
        let leader = self.leader();
        let no_leader = ReadError::NoLeader { leader };
        let Some(id) = leader else { return Err(no_leader) };
        if id == self.config.node_id {
            return self.leader_read_index().await;
        }
        self.ask_read_index(id, self.config.read_timeout).await.ok_or(no_leader)
    }

    /// `None` if that node does not confirm its leadership in time. The index also limits this node's staleness.
    pub(crate) async fn ask_read_index(&self, leader: u64, within: Duration) -> Option<u64> {
        let peer = self.peer(leader).ok()?;
        let (timeline, asked_at) = (self.fence.current(), Instant::now());
        let request = self.read_index_request();
        let answer = tokio::select! {
            biased;
            answer = self.call_peer(&peer, Priority::High, &request, within) => answer,
            () = self.wait_leader_change(leader) => return None,
        };
        let Ok(Response::ReadIndex { index }) = answer else { return None };
        if self.fence.current() == timeline {
            let needed = if self.tweaks.ignores_backlog { 0 } else { index };
            self.staleness.record_read_index(needed, asked_at);
        }
        Some(index)
    }
}
