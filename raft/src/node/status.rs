//! The status of a member, and of the others as seen from it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use super::RaftNode;
use crate::engine::clock::to_real_time;
use crate::engine::types::{EngineLogId, to_log_index};
use crate::wire::node_info::{NodeInfo, NodeRole};

/// The current Raft state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeState {
    /// Elected, and takes writes.
    Leader,
    /// A voter that follows the leader.
    Standby,
    /// A voter that has lost its leader and started an election.
    Candidate,
    /// Replicates without a vote.
    Follower,
    /// A voter that has no vote because its site is passive.
    Passive,
    /// Not in its member list: it has not joined yet, or was removed.
    Joining,
    /// Shut down, or its storage has failed.
    Stopped,
}

impl NodeState {
    /// The name in logs, metrics and the API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Standby => "standby",
            Self::Candidate => "candidate",
            Self::Follower => "follower",
            Self::Passive => "passive",
            Self::Joining => "joining",
            Self::Stopped => "stopped",
        }
    }

    /// Whether it serves reads from its own copy, without a barrier.
    pub const fn reads_locally(self) -> bool {
        matches!(self, Self::Follower | Self::Passive)
    }
}

/// One member, seen from this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its id.
    pub id: u64,
    /// Its entry in the member list.
    pub info: NodeInfo,
    /// The role it is meant to have.
    pub role: NodeRole,
    /// Whether it has a vote.
    pub voter: bool,
    /// Last entry known to be in its log. For other nodes only known on the leader.
    pub matched: Option<u64>,
    /// Number of entries it is behind. For other nodes only known on the leader.
    pub lag: Option<u64>,
    /// Time since the leader last heard from it. Only known on the leader.
    pub silent_for: Option<Duration>,
}

/// The status of a member. Log indexes are `None` if there is no such entry yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// Id of this node.
    pub node_id: u64,
    /// Its current Raft state.
    pub state: NodeState,
    /// Its current term.
    pub term: u64,
    /// The leader, as far as it knows. An isolated node still remembers its last one.
    pub leader: Option<u64>,
    /// Whether it has had no leader with a majority for longer than an election takes, or has not caught up with
    /// one since its start.
    pub is_isolated: bool,
    /// Last entry in its log.
    pub last_log: Option<u64>,
    /// Last entry known to be committed.
    pub committed: Option<u64>,
    /// Last applied entry.
    pub applied: Option<u64>,
    /// Last entry in its newest snapshot.
    pub snapshot: Option<u64>,
    /// Last purged entry.
    pub purged: Option<u64>,
    /// The members, by id.
    pub members: Vec<MemberStatus>,
    /// On the leader: time since a majority last acknowledged it.
    pub since_quorum: Option<Duration>,
    /// Time since its state was known to be up to date with a leader that had a majority; on the
    /// leader the same as `since_quorum`. `None` if that has not been the case since its start.
    pub staleness: Option<Duration>,
    /// Why it has failed, if it has.
    pub failure: Option<String>,
}

impl NodeStatus {
    /// The leader to report to clients and operators: `None` if this node is isolated.
    pub fn reachable_leader(&self) -> Option<u64> {
        self.leader.filter(|_| !self.is_isolated)
    }

    pub(crate) fn of(node: &RaftNode) -> Self {
        let node_id = node.config.node_id;
        let list = node.members.list();
        let metrics = node.engine.metrics().borrow_watched().clone();
        let index = |id: EngineLogId| to_log_index(id.index);
        let is_leader = metrics.state == ServerState::Leader;
        let last_log = metrics.last_log_index.map(to_log_index);
        let members = list
            .members
            .values()
            .map(|member| {
                let is_self = member.id == node_id;
                let progress = metrics.replication.as_ref().and_then(|all| all.get(&member.id));
                let matched =
                    if is_self { last_log } else { progress.copied().flatten().map(index) };
                let last_heartbeat = metrics.heartbeat.as_ref().and_then(|all| all.get(&member.id));
                let silent_for = last_heartbeat
                    .copied()
                    .flatten()
                    .map(|heartbeat| to_real_time(openraft::Instant::elapsed(&*heartbeat)));
                let report_age = node.sites.report_age(member.id).filter(|_| !member.voter);
                let silent_for = silent_for.into_iter().chain(report_age).min();
                MemberStatus {
                    id: member.id,
                    role: member.info.role,
                    info: member.info.clone(),
                    voter: member.voter,
                    matched,
                    lag: last_log
                        .filter(|_| is_leader || is_self)
                        .map(|last| last.saturating_sub(matched.unwrap_or(0))),
                    silent_for: silent_for.filter(|_| is_leader && !is_self),
                }
            })
            .collect();
        // Its lock must be released before the staleness reads it again.
        let applied = *node.applied.borrow();
        let failure = node.failure();
        let is_running = !node.is_closed.load(Ordering::Acquire) && failure.is_none();
        let state = match metrics.state {
            _ if !is_running => NodeState::Stopped,
            ServerState::Shutdown => NodeState::Stopped,
            ServerState::Leader => NodeState::Leader,
            ServerState::Candidate => NodeState::Candidate,
            ServerState::Follower => NodeState::Standby,
            ServerState::Learner if !list.members.contains_key(&node_id) => NodeState::Joining,
            ServerState::Learner if node.is_site_passive() => NodeState::Passive,
            ServerState::Learner => NodeState::Follower,
        };
        Self {
            node_id,
            state,
            term: metrics.current_term,
            leader: metrics.current_leader,
            is_isolated: node.is_isolated(),
            last_log,
            committed: metrics.local_committed.map(index),
            applied: (applied > 0).then_some(applied),
            snapshot: metrics.snapshot.map(index),
            purged: metrics.purged.map(index),
            members,
            since_quorum: node.quorum.age(),
            staleness: node.staleness(),
            failure,
        }
    }
}
