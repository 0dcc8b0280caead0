//! Changes of members and leadership. Only the leader can make them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, ServerState};
use tokio::time::Instant;

use super::RaftHandle;
use crate::config::SiteBug;
use crate::engine::clock::to_real_time;
use crate::engine::types::{TypeConfig, to_log_index};
use crate::error::ChangeError;
use crate::node::RaftNode;
use crate::node::status::NodeStatus;
use crate::wire::node_info::{NodeInfo, NodeRole};

/// How long a leadership transfer waits until the target has caught up with this node's log.
const TRANSFER_CATCH_UP_MAX: Duration = Duration::from_secs(2);
/// A new member gets a fresh snapshot if it would otherwise replay more than this many bytes of the log.
const REPLAY_BYTES_MAX: u64 = 4 << 20;
/// If that snapshot takes longer, the member is added anyway.
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(10);

impl RaftHandle {
    /// Adds a member without a vote. Returns when the change is committed; the member then catches up.
    ///
    /// # Errors
    /// [`ChangeError`]; only the leader can do it.
    pub async fn add_follower(&self, id: u64, info: NodeInfo) -> Result<u64, ChangeError> {
        let is_omitted = self.0.has_bug(SiteBug::FollowersNotKept)
            && self.0.fence.current().is_some_and(|timeline| !timeline.is_first());
        if self.0.members.get(id).is_some() || is_omitted {
            return Err(ChangeError::AlreadyAMember(id));
        }
        self.shorten_replay().await?;
        self.0.change(ChangeMembers::AddNodes(BTreeMap::from([(id, info)])), false).await
    }

    /// Lets a new member start from a recent snapshot. The log is mostly audit records, which snapshots leave out.
    async fn shorten_replay(&self) -> Result<(), ChangeError> {
        let (node, raft) = (&self.0, self.0.raft().ok_or(ChangeError::Closed)?);
        let is_long = |after| node.log.bytes_after(after) > REPLAY_BYTES_MAX;
        if !node.is_leader() || node.is_disk_full() || !is_long(0) {
            return Ok(());
        }
        if is_long(node.state.current_snapshot().map_or(0, |snapshot| snapshot.mark().index))
            && let Err(error) = self.create_snapshot(SNAPSHOT_WAIT_MAX).await
        {
            tracing::debug!(%error, "adding a member without a fresh snapshot");
        }
        // The engine sends a snapshot only in place of purged entries. Nobody else needs the first one.
        raft.trigger().purge_log(0).await.map_err(|_| ChangeError::Closed)
    }

    /// Waits until a member has caught up with the current log, and makes it a voter.
    ///
    /// # Errors
    /// [`ChangeError::NotCaughtUp`] on timeout; otherwise as [`RaftHandle::add_follower`].
    pub async fn promote(&self, id: u64, within: Duration) -> Result<u64, ChangeError> {
        let member = self.0.members.get(id).ok_or(ChangeError::NotAMember(id))?;
        if member.voter {
            return Err(ChangeError::AlreadyAMember(id));
        }
        self.wait_caught_up(id, within).await?;
        let add = ChangeMembers::AddVoterIds([id].into());
        if member.info.role == NodeRole::Voter {
            return self.0.change(add, false).await;
        }
        let info = NodeInfo { role: NodeRole::Voter, ..member.info };
        let set = ChangeMembers::SetNodes(BTreeMap::from([(id, info)]));
        self.0.change(ChangeMembers::Batch(vec![set, add]), false).await
    }

    /// Changes the addresses of a member.
    ///
    /// # Errors
    /// As [`RaftHandle::add_follower`].
    pub async fn set_addresses(
        &self,
        id: u64,
        peer_address: String,
        api_url: String,
    ) -> Result<u64, ChangeError> {
        let member = self.0.members.get(id).ok_or(ChangeError::NotAMember(id))?;
        let info = NodeInfo { peer_address, api_url, ..member.info };
        self.0.change(ChangeMembers::SetNodes(BTreeMap::from([(id, info)])), true).await
    }

    /// Waits until a member has all entries that the leader's log has now.
    ///
    /// # Errors
    /// [`ChangeError::NotCaughtUp`], [`ChangeError::NotLeader`], [`ChangeError::Closed`].
    pub async fn wait_caught_up(&self, id: u64, within: Duration) -> Result<(), ChangeError> {
        let raft = self.0.raft().ok_or(ChangeError::Closed)?;
        let mut metrics = raft.metrics();
        let last = metrics.borrow_watched().last_log_index.map_or(0, to_log_index);
        let deadline = Instant::now() + within;
        loop {
            let matched = {
                let metrics = metrics.borrow_and_update();
                if metrics.state != ServerState::Leader {
                    return Err(ChangeError::NotLeader { leader: metrics.current_leader });
                }
                metrics
                    .replication
                    .as_ref()
                    .and_then(|progress| progress.get(&id))
                    .and_then(|matched| matched.map(|log_id| to_log_index(log_id.index)))
            };
            if matched.is_some_and(|matched| matched >= last) {
                return Ok(());
            }
            match tokio::time::timeout_at(deadline, metrics.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(ChangeError::Closed),
                Err(_) => {
                    return Err(ChangeError::NotCaughtUp { id, matched, last, waited: within });
                }
            }
        }
    }

    /// Removes a member from the cluster. The other members then refuse its connections, and its id is never
    /// reused.
    ///
    /// # Errors
    /// [`ChangeError`]; only the leader can do it. A leader that is to remove itself transfers
    /// leadership and returns [`ChangeError::NotLeader`]; otherwise the others would refuse it
    /// before it knew that its removal is committed.
    pub async fn remove_member(&self, id: u64) -> Result<u64, ChangeError> {
        let list = self.0.members.list();
        let member = list.members.get(&id).ok_or(ChangeError::NotAMember(id))?;
        if !member.voter {
            return self.0.change(ChangeMembers::RemoveNodes([id].into()), false).await;
        }
        if list.members.values().filter(|member| member.voter).count() < 2 {
            return Err(ChangeError::LastVoter(id));
        }
        if id == self.0.config.node_id {
            return Err(ChangeError::NotLeader { leader: Some(self.transfer_leader(None).await?) });
        }
        self.0.change(ChangeMembers::RemoveVoters([id].into()), false).await
    }

    /// Sets the voters that this node chooses as its successor only if no other voter is reachable.
    pub fn set_witnesses(&self, witnesses: BTreeSet<u64>) {
        self.0.sites.observed().witnesses = witnesses;
    }

    /// Transfers leadership to the given member, or to the reachable standby with the most entries.
    /// Returns the new leader. Proposals during the transfer fail with "no leader" and are not
    /// applied.
    ///
    /// During the transfer this node accepts no proposals and the target must receive the rest of
    /// the log. So it only starts when the target has almost caught up.
    ///
    /// # Errors
    /// [`ChangeError::NotLeader`], [`ChangeError::NotAMember`]; [`ChangeError::NotCaughtUp`] if the
    /// target is unreachable or too far behind, and then nothing has changed;
    /// [`ChangeError::Unknown`] if no new leader was seen in time.
    pub async fn transfer_leader(&self, to: Option<u64>) -> Result<u64, ChangeError> {
        let node = &self.0;
        let raft = node.raft().ok_or(ChangeError::Closed)?;
        let me = node.config.node_id;
        if !node.is_leader() {
            return Err(ChangeError::NotLeader { leader: node.leader() });
        }
        let status = NodeStatus::of(node);
        let candidates = || status.members.iter().filter(|member| member.voter && member.id != me);
        let target = match to {
            Some(id) if id == me => return Ok(me),
            Some(id) => candidates().find(|member| member.id == id),
            None => candidates().max_by_key(|member| {
                let is_there = member
                    .silent_for
                    .is_some_and(|time| time < to_real_time(node.config.election_min));
                (is_there, !node.is_witness(member.id), member.matched)
            }),
        };
        let Some(target) = target.map(|member| member.id) else {
            return Err(to.map_or_else(
                || ChangeError::Refused("no other voter to transfer leadership to".to_owned()),
                ChangeError::NotAMember,
            ));
        };
        self.wait_caught_up(target, TRANSFER_CATCH_UP_MAX).await?;
        raft.trigger().transfer_leader(target).await.map_err(|_| ChangeError::Closed)?;
        let wait = to_real_time(node.config.election_max * 5);
        let successor = self.wait_leader(wait, |leader| leader.is_some_and(|id| id != me)).await;
        successor.ok().flatten().ok_or(ChangeError::Unknown)
    }
}

impl RaftNode {
    pub(crate) fn is_witness(&self, id: u64) -> bool {
        self.sites.observed().witnesses.contains(&id)
    }

    /// With `retain`, a voter that loses its vote stays a member.
    pub(crate) async fn change(
        &self,
        change: ChangeMembers<u64, NodeInfo>,
        retain: bool,
    ) -> Result<u64, ChangeError> {
        let raft = self.raft().ok_or(ChangeError::Closed)?;
        self.finish_member_change(raft.change_membership(change, retain).await)
    }

    fn finish_member_change(
        &self,
        result: Result<
            openraft::raft::ClientWriteResponse<TypeConfig>,
            RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
        >,
    ) -> Result<u64, ChangeError> {
        use openraft::errors::ChangeMembershipError as Error;
        match result {
            Ok(response) => {
                self.update_members_from_log();
                Ok(to_log_index(response.log_id.index))
            }
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ChangeError::NotLeader { leader: forward.leader_id })
            }
            Err(
                RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_),
            ) => Err(ChangeError::Unknown),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                Err(match error {
                    Error::InProgress(_) | Error::UncommittedLeaderLog(_) => {
                        ChangeError::InProgress
                    }
                    Error::LearnerNotFound(missing) => ChangeError::NotAMember(missing.node_id),
                    Error::EmptyMembership(_)
                    | Error::UnsupportedMembershipTransition(_)
                    | Error::UnprovenReadWriteIntersection(_)
                    | Error::WriteVoterWithoutReceiveLogs(_)
                    | Error::UserDefined(_)
                    | Error::NodeMetadataChanged(_) => ChangeError::Refused(error.to_string()),
                })
            }
            Err(RaftError::APIError(ClientWriteError::PreconditionFailed(error))) => {
                Err(ChangeError::Refused(error.to_string()))
            }
        }
    }
}
