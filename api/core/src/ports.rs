//! Traits for what the API needs from outside (consensus, seeds, the cipher), with their real
//! implementations. Tests use their own.
//!
//! The clock is the domain's [`Clock`]. State is read directly from storage's [`StateStore`], which
//! also runs in memory.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
pub use conclave_api_types::destroy::ScrubStatus;
pub use conclave_api_types::filters::HistoryFilter;
pub use conclave_api_types::operator::Refusal;
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::stage::StageId;
use conclave_domain::types::id::RoleId;
pub use conclave_domain::types::time::Clock;
pub use conclave_raft::wire::COMMAND_BYTES_MAX;
pub use conclave_raft::{Leadership, NodeState as RaftRole};
use conclave_raft::{NodeRole, ProposalGroup, RaftHandle};
pub use conclave_storage::seal::{Cipher, Secret};
pub use conclave_storage::{Premise, Readiness, StateStore, StateVersion, View};
use futures::future::BoxFuture;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::outage::Outage;

/// A member that the leader has not heard from for this long counts as silent.
const SILENT_AFTER: Duration = Duration::from_secs(3);
/// How long to wait for another member's health.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);

/// A command that is committed and applied on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// Its log index.
    pub index: u64,
    /// The encoded [`conclave_domain::model::outcome::Reply`].
    pub reply: Vec<u8>,
}

/// Why a proposal has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No leader is known. The command was not applied; retrying is safe.
    #[error("the cluster has no leader")]
    NoLeader,
    /// The leader does not accept writes from followers. A new voter counts as one until it is promoted.
    #[error(
        "the leader does not accept writes from this node; use a voter, or set reads.forward_writes on all voters"
    )]
    NotAVoter,
    /// The queue of proposals is full. The command was not applied.
    #[error("too many writes are pending; try again later")]
    Overloaded,
    /// The leader's disk is full. The command was not applied.
    #[error("the leader's disk is full")]
    DiskFull,
    /// The site lease has expired, or timelines conflict. The command was not applied.
    #[error(
        "writes are suspended because the site lease has expired or the sites are in conflict; check `conclave cluster site status`"
    )]
    WritesSuspended,
    /// The command conflicts with a staged change that is about to be committed, or it commits a change that must be
    /// prepared again. It was not applied.
    #[error(
        "a large change of the same records is in progress, so the write was not applied; try again later"
    )]
    Deferred,
    /// The command may or may not be applied, now or later.
    #[error("the outcome of the write is unknown")]
    OutcomeUnknown,
    /// The command is too large for the log. It was not applied.
    #[error("the write is too large for the log")]
    TooLarge,
    /// The command could not be read back from the log. It was not applied.
    #[error(
        "the write was not applied because it cannot be decoded: {0}; split it into smaller writes"
    )]
    Unreadable(String),
    /// The node has stopped after an error, and takes no proposals.
    #[error("this node has stopped")]
    Stopped,
}

/// Why a read could not be confirmed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader could confirm the commit index.
    #[error("the cluster has no leader")]
    NoLeader,
    /// This node did not apply the index in time.
    #[error("this node has not applied the requested index yet")]
    NotCaughtUp,
    /// The node has stopped after an error.
    #[error("this node has stopped")]
    Stopped,
}

/// The status of the cluster, as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterStatus {
    /// This node.
    pub node_id: u64,
    /// Its role.
    pub role: RaftRole,
    /// The Raft term.
    pub term: u64,
    /// The leader's node id, if known.
    pub leader: Option<u64>,
    /// Whether it has had no leader with a majority for longer than an election takes, or has not caught up with
    /// one since its start.
    pub is_isolated: bool,
    /// Whether this node leads, and refuses writes with [`ProposeError::WritesSuspended`].
    pub are_writes_suspended: bool,
    /// URL of the leader's API, if known.
    pub leader_url: Option<String>,
    /// Index of the last entry in this node's log.
    pub last_log: u64,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last entry applied here.
    pub applied: u64,
    /// Number of voters.
    pub voters: usize,
    /// Number of followers.
    pub followers: usize,
    /// Members that the leader has not heard from for some seconds; `None` on other nodes.
    pub silent_members: Option<usize>,
    /// Time since this node last was up to date with a leader that had a quorum.
    pub staleness: Option<Duration>,
}

impl ClusterStatus {
    /// Entries that are committed but not yet applied here.
    pub const fn lag_entries(&self) -> u64 {
        self.committed.saturating_sub(self.applied)
    }
}

/// The start of a timeline by the promotion of a site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fork {
    /// The random part of the timeline's ID.
    pub timeline: [u8; 16],
    /// Up to this index, it has every committed entry of the previous timeline.
    pub kept_index: u64,
}

/// Consensus, as far as the API needs it.
pub trait Proposer: Send + Sync + 'static {
    /// Proposes an encoded envelope, and returns when the leader has applied it.
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'_, Result<Committed, ProposeError>>;

    /// As [`Self::propose`], but fails with [`ProposeError::Deferred`] unless the leader's state meets the premise.
    fn propose_if(
        &self,
        command: Vec<u8>,
        premise: Premise,
    ) -> BoxFuture<'_, Result<Committed, ProposeError>>;

    /// Has the members prepare a stage whose last part is at `index`. `None` if no leader has responded.
    fn prepare_stage(&self, stage: StageId, index: u64) -> BoxFuture<'_, Option<Readiness>>;

    /// Confirms the commit index with the leader and waits until this node has applied it. Reads
    /// after this are linearizable. Returns the index.
    fn read_barrier(&self) -> BoxFuture<'_, Result<u64, ReadError>>;

    /// The current leadership, as far as this node knows. Cheap: called for every write.
    fn leadership(&self) -> Leadership;

    /// Waits until this node knows a leader of a leadership other than the given one. May never
    /// return.
    fn wait_for_new_leadership(&self, than: Leadership) -> BoxFuture<'_, ()>;

    /// Waits until this node has applied `index`, or the time is up.
    fn wait_applied(&self, index: u64, within: Duration) -> BoxFuture<'_, Result<(), ReadError>>;

    /// The role of this node. Cheap: called for every request.
    fn role(&self) -> RaftRole;

    /// Time since this node last was up to date with the leader. Cheap: called for every request.
    fn staleness(&self) -> Option<Duration>;

    /// Time since another node last contacted this one as its leader, or since this node's start.
    fn leader_silence(&self) -> Duration;

    /// Why this node is out of service, if it is. Cheap: called for every request.
    fn outage(&self) -> Option<Outage>;

    /// Everything that `/health` and `/info` report.
    fn status(&self) -> ClusterStatus;

    /// The API URLs of the members that can become the leader.
    fn voter_urls(&self) -> Vec<String>;

    /// The promotions that have led to this node's timeline, oldest first.
    fn forks(&self) -> Vec<Fork>;

    /// Asks another member, by name, for its health.
    ///
    /// # Errors
    /// [`HealthError`].
    fn member_health<'a>(
        &'a self,
        member: &'a str,
    ) -> BoxFuture<'a, Result<NodeHealth, HealthError>>;
}

/// A request for a seed, with which a follower can join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerSeedRequest {
    /// The role that asks. Its permission is checked again when the log applies the command.
    pub role: RoleId,
    /// Groups that an identity provider asserts for it.
    pub groups: Vec<RoleId>,
    /// The client's address.
    pub client_ip: String,
    /// The name of the follower.
    pub name: String,
    /// The DNS name of the load balancer in front of the follower's group; the follower's own name
    /// if there is none.
    pub group: Option<String>,
    /// More DNS names of the follower.
    pub names: Vec<String>,
    /// Addresses from which the follower may join; empty means any.
    pub cidr: Vec<IpNet>,
    /// How long the seed is valid.
    pub lifetime: Duration,
}

/// Why no seed was issued.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SeedError {
    /// The log rejected the command.
    #[error("{0}")]
    Rejected(Rejection),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Temporarily impossible. If a seed was issued all the same, nobody has it.
    #[error("{0}")]
    Unavailable(String),
}

/// Issues seeds; implemented by the node.
pub trait SeedIssuer: Send + Sync + 'static {
    /// The content of a seed file, valid for one use.
    ///
    /// # Errors
    /// [`SeedError`].
    fn issue(
        &self,
        order: FollowerSeedRequest,
    ) -> BoxFuture<'_, Result<Zeroizing<Vec<u8>>, SeedError>>;
}

/// Carries out operations, and tells about the whole cluster; implemented by the node. It responds without a leader,
/// too, with what it last heard.
pub trait ClusterPort: Send + Sync + 'static {
    /// Carries out an operation for a caller that is authorized, and returns the JSON of its response.
    fn operate(&self, call: OperationCall) -> BoxFuture<'_, Result<Zeroizing<Vec<u8>>, Refusal>>;

    /// The leader and the members.
    fn members(&self) -> BoxFuture<'_, Result<Value, ReportError>>;

    /// The cluster's problems as a metric, in the text format of Prometheus.
    fn problem_metric(&self) -> BoxFuture<'_, String>;

    /// Asks all members to remove the values that were destroyed up to an entry from their files.
    fn scrub(&self, index: u64) -> BoxFuture<'_, Result<ScrubStatus, ReportError>>;

    /// A number that changes when the leader, the members or their health do, and with each new sample.
    fn revision(&self) -> u64;
}

/// An operation that has arrived over HTTPS.
pub struct OperationCall {
    /// Its name in the table of operations.
    pub name: &'static str,
    /// Its request, as JSON.
    pub body: Zeroizing<Vec<u8>>,
    /// The name or ID of the member that must carry it out; this node by default.
    pub node: Option<String>,
    /// Who has sent it.
    pub caller: RemoteCaller,
}

/// The sender of an operation over HTTPS. It travels between nodes as JSON, so only add fields.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RemoteCaller {
    /// Its role.
    pub role: RoleId,
    /// Its address.
    pub client_ip: String,
    /// The ID of its request.
    pub request_id: String,
    /// Whether it may read the audit records and the history of its account.
    pub may_audit: bool,
}

/// Why there is no report about the cluster at the moment.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReportError(pub String);

/// The type of node-to-node call that asks for [`NodeHealth`].
pub const SERVICE_HEALTH: u8 = 4;

/// Version of [`NodeHealth`]'s encoding.
const HEALTH_VERSION: u8 = 1;

/// A member's health, as its own `/health` reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeHealth {
    /// Whether it is ready to serve.
    pub ok: bool,
    /// The JSON document.
    pub document: Vec<u8>,
}

impl NodeHealth {
    /// Encodes it for another node: version, `ok` as 0 or 1, document.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![HEALTH_VERSION, u8::from(self.ok)];
        bytes.extend_from_slice(&self.document);
        bytes
    }

    /// Decodes [`NodeHealth::encode`]; `None` for invalid bytes or a newer version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [HEALTH_VERSION, ok @ (0 | 1), document @ ..] => {
                Some(Self { ok: *ok == 1, document: document.to_vec() })
            }
            _ => None,
        }
    }
}

/// Why a member's health is not known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HealthError {
    /// No member has that name.
    #[error("member not found")]
    MemberNotFound,
    /// It is this node itself.
    #[error("the member is the local node")]
    ThisNode,
    /// It could not be reached, or its response was not understood.
    #[error("{0}")]
    Unreachable(String),
}

/// Provides the cipher once the node is unsealed.
pub trait CipherSource: Send + Sync + 'static {
    /// The cipher; `None` while this node is sealed.
    fn cipher(&self) -> Option<Arc<Cipher>>;
}

impl CipherSource for ArcSwapOption<Cipher> {
    fn cipher(&self) -> Option<Arc<Cipher>> {
        self.load_full()
    }
}

/// [`Proposer`] on top of the Raft member of this node.
pub struct RaftProposer {
    handle: RaftHandle,
    node_id: u64,
    group: Option<Arc<ProposalGroup>>,
}

impl RaftProposer {
    /// Wraps a running member.
    pub fn new(handle: RaftHandle) -> Self {
        let node_id = handle.status().node_id;
        Self { handle, node_id, group: None }
    }

    /// A proposer whose commands wait in `group` while this node leads.
    #[must_use]
    pub fn in_group(&self, group: Option<Arc<ProposalGroup>>) -> Self {
        Self { handle: self.handle.clone(), node_id: self.node_id, group }
    }
}

/// The role of a member without a vote. A future voter is not a follower: clients of followers
/// accept old state, its own clients do not. It is not a standby yet either, since it may still
/// lack the accounts whose keys verify tokens.
const fn non_voter_role(role: NodeRole) -> RaftRole {
    match role {
        NodeRole::Voter => RaftRole::Joining,
        NodeRole::Follower => RaftRole::Follower,
    }
}

impl Proposer for RaftProposer {
    fn propose(&self, command: Vec<u8>) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            let committed = self.handle.propose_with(command, self.group.as_deref()).await?;
            Ok(Committed { index: committed.index, reply: committed.reply })
        })
    }

    fn propose_if(
        &self,
        command: Vec<u8>,
        premise: Premise,
    ) -> BoxFuture<'_, Result<Committed, ProposeError>> {
        Box::pin(async move {
            let committed = self.handle.propose_if(command, premise).await?;
            Ok(Committed { index: committed.index, reply: committed.reply })
        })
    }

    fn prepare_stage(&self, stage: StageId, index: u64) -> BoxFuture<'_, Option<Readiness>> {
        Box::pin(self.handle.prepare_stage(stage.0, index))
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(async move { Ok(self.handle.read_barrier().await?) })
    }

    fn leadership(&self) -> Leadership {
        self.handle.leadership()
    }

    fn wait_for_new_leadership(&self, than: Leadership) -> BoxFuture<'_, ()> {
        Box::pin(self.handle.wait_leadership_change(than))
    }

    fn wait_applied(&self, index: u64, within: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            self.handle.wait_applied(index, within).await?;
            Ok(())
        })
    }

    fn role(&self) -> RaftRole {
        if self.handle.is_leader() {
            return RaftRole::Leader;
        }
        let members = self.handle.members();
        match members.members.get(&self.node_id) {
            Some(me) if me.voter && self.handle.leader().is_some() => RaftRole::Standby,
            Some(me) if me.voter => RaftRole::Candidate,
            Some(_) if self.handle.is_passive() => RaftRole::Passive,
            Some(me) => non_voter_role(me.info.role),
            None => RaftRole::Joining,
        }
    }

    fn staleness(&self) -> Option<Duration> {
        self.handle.staleness()
    }

    fn leader_silence(&self) -> Duration {
        self.handle.leader_silence()
    }

    fn outage(&self) -> Option<Outage> {
        Outage::of(&self.handle)
    }

    fn forks(&self) -> Vec<Fork> {
        let timeline = self.handle.timeline_report().timeline;
        timeline
            .promotions()
            .map(|(id, kept_index)| Fork { timeline: id.random, kept_index })
            .collect()
    }

    fn voter_urls(&self) -> Vec<String> {
        let members = self.handle.status().members.into_iter();
        let voters = members.filter(|member| member.info.role == NodeRole::Voter);
        voters.map(|member| member.info.api_url).collect()
    }

    fn status(&self) -> ClusterStatus {
        let status = self.handle.status();
        let leader = status.leader.and_then(|id| {
            status.members.iter().find(|member| member.id == id).map(|member| &member.info)
        });
        let me = status.members.iter().find(|member| member.id == status.node_id);
        let role = match me {
            Some(me) if status.state == RaftRole::Follower => non_voter_role(me.info.role),
            _ => status.state,
        };
        ClusterStatus {
            node_id: status.node_id,
            role,
            term: status.term,
            leader_url: leader.map(|info| info.api_url.clone()),
            leader: status.reachable_leader(),
            is_isolated: status.is_isolated,
            are_writes_suspended: self.handle.are_writes_suspended(),
            last_log: status.last_log.unwrap_or(0),
            committed: status.committed.unwrap_or(0),
            applied: status.applied.unwrap_or(0),
            voters: status.members.iter().filter(|member| member.voter).count(),
            followers: status.members.iter().filter(|member| !member.voter).count(),
            silent_members: (role == RaftRole::Leader).then(|| {
                let silent = status.members.iter().filter_map(|member| member.silent_for);
                silent.filter(|silent| *silent > SILENT_AFTER).count()
            }),
            staleness: status.staleness,
        }
    }

    fn member_health<'a>(
        &'a self,
        member: &'a str,
    ) -> BoxFuture<'a, Result<NodeHealth, HealthError>> {
        Box::pin(async move {
            let members = self.handle.members();
            let found = members.members.iter().find(|(_, known)| known.info.name == member);
            let (&id, _) = found.ok_or(HealthError::MemberNotFound)?;
            if id == self.node_id {
                return Err(HealthError::ThisNode);
            }
            let answer = self.handle.call(id, SERVICE_HEALTH, Vec::new(), HEALTH_TIMEOUT).await;
            let bytes = answer.map_err(|error| HealthError::Unreachable(error.to_string()))?;
            NodeHealth::decode(&bytes).ok_or_else(|| {
                HealthError::Unreachable(
                    "the member's response has an unsupported format".to_owned(),
                )
            })
        })
    }
}

impl From<conclave_raft::ProposeError> for ProposeError {
    fn from(error: conclave_raft::ProposeError) -> Self {
        use conclave_raft::ProposeError as Raft;
        match error {
            Raft::NoLeader { .. } => Self::NoLeader,
            Raft::Forbidden => Self::NotAVoter,
            Raft::Overloaded { .. } => Self::Overloaded,
            Raft::Deferred => Self::Deferred,
            Raft::DiskFull => Self::DiskFull,
            Raft::WritesSuspended => Self::WritesSuspended,
            Raft::TooLarge { .. } => Self::TooLarge,
            Raft::Unreadable(why) => Self::Unreadable(why),
            Raft::Unknown => Self::OutcomeUnknown,
            Raft::Storage(_) | Raft::Closed => Self::Stopped,
        }
    }
}

impl From<conclave_raft::ReadError> for ReadError {
    fn from(error: conclave_raft::ReadError) -> Self {
        use conclave_raft::ReadError as Raft;
        match error {
            Raft::NoLeader { .. } => Self::NoLeader,
            Raft::Behind { .. } => Self::NotCaughtUp,
            Raft::Closed => Self::Stopped,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_v1_matches_golden_bytes_and_other_bytes_are_refused() {
        let health = NodeHealth { ok: true, document: b"{}".to_vec() };
        assert_eq!(health.encode(), b"\x01\x01{}");
        assert_eq!(NodeHealth::decode(b"\x01\x01{}"), Some(health));
        assert_eq!(
            NodeHealth::decode(b"\x01\x00"),
            Some(NodeHealth { ok: false, document: Vec::new() })
        );
        for strange in [&b""[..], b"\x01", b"\x01\x02{}", b"\x02\x01{}"] {
            assert_eq!(NodeHealth::decode(strange), None, "{strange:?}");
        }
    }

    #[test]
    fn voter_that_has_no_vote_yet_is_joining_not_follower() {
        assert_eq!(non_voter_role(NodeRole::Voter), RaftRole::Joining);
        assert_eq!(non_voter_role(NodeRole::Follower), RaftRole::Follower);
    }
}
