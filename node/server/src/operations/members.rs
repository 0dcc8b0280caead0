//! The operations that remove a member, drain a node and transfer leadership.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::command::Command;
use conclave_operations::results::{Done, Leader};
use conclave_operations::sites::CONFIRM_REMOVAL;
use conclave_operations::{Drain, RemoveMember, TransferLeader};
use conclave_raft::ChangeError;
use futures::future::join_all;
use tokio::time::{Instant, sleep};

use super::call::{Call, Outcome, Perform};
use super::change::{CHANGE_DEADLINE, CHANGE_POLL_INTERVAL};
use super::sites;
use crate::cluster::audit_segments;
use crate::running_node::{RunningNode, peer_client};

/// Finds a member by name or id.
pub(super) fn find_member(node: &RunningNode, member: &str) -> Result<u64, Failure> {
    let found = node.core.state.read(|view| {
        let members = view.state.cluster_members();
        members
            .iter()
            .find(|(id, row)| row.name == member || id.to_string() == member)
            .map(|(id, _)| *id)
    });
    found.ok_or_else(|| {
        Failure::new(
            Exit::NotFound,
            format!("member {member} not found; see `conclave cluster members`"),
        )
    })
}

/// Refuses a removal after which the remaining voters could not commit anything, not even the removal itself.
async fn check_majority_remains(node: &RunningNode, removed: u64) -> Result<(), Failure> {
    let list = node.core.raft.members();
    if !list.members.get(&removed).is_some_and(|member| member.voter) {
        return Ok(());
    }
    let is_admitted =
        |id| node.core.state.read(|view| view.state.cluster_members().contains_key(&id));
    let remaining: Vec<_> = list
        .members
        .values()
        .filter(|one| one.voter && one.id != removed && is_admitted(one.id))
        .collect();
    let probes = remaining.iter().filter(|one| one.id != node.identity.node_id).map(|one| async {
        // The first call may only establish the connection.
        let peers = &node.core.peer_service;
        (!peers.can_reach(one.id).await && !peers.can_reach(one.id).await)
            .then_some(&*one.info.name)
    });
    let down: Vec<_> = join_all(probes).await.into_iter().flatten().collect();
    if remaining.len() > 2 * down.len() {
        return Ok(());
    }
    let text = format!(
        "the removal would leave no majority of the voters, because these are unreachable: {}; start or remove them first",
        down.join(", ")
    );
    Err(Failure::new(Exit::Refused, text))
}

/// A site is fenced only by a voter that it knows, so this removal lets both sites serve if the other one is running.
async fn refuse_last_voter_of_silent_site(
    node: &RunningNode,
    id: u64,
    name: &str,
) -> Result<(), Failure> {
    let Some(sites) = node.core.state.sites() else { return Ok(()) };
    let Some(site) = sites.site_of(id).filter(|site| sites.voters_of(site).len() == 1) else {
        return Ok(());
    };
    if id == node.identity.node_id || node.core.peer_service.can_reach(id).await {
        return Ok(());
    }
    let text = format!(
        "{name} is the last voter of site {site}, which is unreachable. If that site is still running or has \
         been promoted, the sites can no longer fence each other, and will serve different data. Make sure that \
         its nodes are stopped for good.{CONFIRM_REMOVAL} {}",
        node.identity.cluster_id
    );
    Err(Failure::new(Exit::Refused, text))
}

impl Perform for RemoveMember {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let member = &self.member;
        let id = find_member(node, member)?;
        node.core.control.refuse_if_leaderless()?;
        if id == node.core.raft.status().leader.unwrap_or(0) {
            return Err(Failure::new(
                Exit::Refused,
                format!("{member} is the leader; run `conclave cluster transfer-leader` first"),
            ));
        }
        sites::check_removal(node, id).await?;
        check_majority_remains(node, id).await?;
        if self.confirm.as_ref() != Some(&node.identity.cluster_id) {
            refuse_last_voter_of_silent_site(node, id, member).await?;
        }
        if !self.lose_audit_records {
            audit_segments::check_removal(&node.core.control, id).await?;
        }
        // An unreachable member may have audit records that it has never delivered.
        let is_reachable =
            id == node.identity.node_id || node.core.peer_service.can_reach(id).await;
        call.note("reachable", if is_reachable { "true" } else { "false" });
        call.commit(Command::RemoveMemberNode { node: id }).await?;
        // A removed member gets no more messages, so it cannot wait for its own removal.
        if id == node.identity.node_id {
            return Ok(Done {});
        }
        let deadline = Instant::now() + CHANGE_DEADLINE;
        while node.core.raft.status().members.iter().any(|known| known.id == id) {
            if Instant::now() >= deadline {
                return Err(Failure::new(
                    Exit::Unavailable,
                    format!(
                        "{member} is marked as removed, but the leader still replicates to it; \
                    check `conclave cluster members`"
                    ),
                ));
            }
            sleep(CHANGE_POLL_INTERVAL).await;
        }
        Ok(Done {})
    }
}

/// Makes this node's health check fail, so that load balancers avoid it, and gives up its leadership.
impl Perform for Drain {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let name = &node.identity.name;
        call.note("name", name);
        call.describe(if self.undo {
            format!("returned {name} to service")
        } else {
            format!("took {name} out of service")
        });
        if self.undo {
            node.app.cancel_drain();
            return Ok(Done {});
        }
        node.app.drain();
        let deadline = Instant::now() + CHANGE_DEADLINE;
        // The autopilot transfers leadership, and keeps trying after this request has ended.
        while node.core.raft.is_leader() {
            let status = node.core.raft.status();
            if !status.members.iter().any(|member| member.voter && member.id != status.node_id) {
                let text = "the node is out of service, but remains the leader because it is the only \
                voter";
                return Err(Failure::new(Exit::Refused, text));
            }
            if Instant::now() >= deadline {
                let text = "the node is out of service, but no other voter has taken over \
                leadership yet";
                return Err(Failure::new(Exit::Unavailable, text));
            }
            sleep(CHANGE_POLL_INTERVAL).await;
        }
        Ok(Done {})
    }
}

fn find_successor(node: &RunningNode, member: &str) -> Result<u64, Failure> {
    let id = find_member(node, member)?;
    if node.core.state.sites().is_some_and(|sites| sites.is_passive(id)) {
        let text = format!(
            "{member} belongs to the passive site and cannot become the leader; use `conclave cluster site \
             switch` to activate its site"
        );
        return Err(Failure::new(Exit::Refused, text));
    }
    Ok(id)
}

impl Perform for TransferLeader {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let to = self.to.as_deref().map(|member| find_successor(node, member)).transpose()?;
        node.core.control.refuse_if_leaderless()?;
        let raft = &node.core.raft;
        let leader = match raft.transfer_leader(to).await {
            Ok(leader) => leader,
            // Only the leader can transfer leadership; forward the request to it.
            Err(ChangeError::NotLeader { leader: Some(leader) }) => {
                peer_client::request_transfer(raft, leader, to, CHANGE_DEADLINE).await?
            }
            Err(error) => return Err(Failure::new(Exit::Unavailable, error)),
        };
        Ok(Leader { leader: Some(leader) })
    }
}
