//! Updates Raft's membership to match the members in the log. The log says who belongs to the
//! cluster; Raft's own list says who gets entries and who votes. The leader makes one change at a
//! time, so that a new leader can continue after any of them:
//!
//! ```text
//! admitted, unknown to Raft    → add as learner   (receives entries)
//! admitted as voter, no vote   → promote once it has caught up and was healthy for a while
//! known to Raft, removed       → remove           (its connections are refused from then on)
//! passive, but has a vote      → take the next step of the site switch
//! ```
//!
//! A voter of the passive site stays a learner.

use std::sync::Arc;
use std::time::Duration;

use conclave_domain::command::Command;
use conclave_domain::records::MemberRole;
use conclave_domain::site_types::SiteCommand;
use conclave_raft::status::{NodeState, NodeStatus};
use conclave_raft::{ChangeError, NodeInfo};
use tokio::time::sleep;

use super::autopilot::has_pending_voter;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster::propose::propose;
use crate::membership::members::node_info;
use crate::process::cadence::next_round;
use crate::running_node::RunningNode;

/// How often the leader compares the two lists.
const EVERY: Duration = Duration::from_millis(50);
/// The same while they match and no entry is applied.
const IDLE_EVERY: Duration = Duration::from_secs(5);
/// Pause after a failed step.
const AFTER_FAILURE: Duration = Duration::from_millis(200);
/// How long a promotion waits for the last entries.
const CATCH_UP: Duration = Duration::from_secs(2);
/// A future voter is promoted when it lags by at most this many entries.
const LAG_MAX: u64 = 100;

/// One change of Raft's membership.
#[derive(Debug, PartialEq, Eq)]
enum MembershipStep {
    Add(u64, NodeInfo),
    Promote(u64),
    Remove(u64),
}

/// Runs as long as the node.
pub async fn membership(node: Arc<RunningNode>) {
    loop {
        next_round(EVERY).await;
        let (seen, status) = (node.core.raft.applied_index(), node.core.raft.status());
        if status.state != NodeState::Leader || is_settled(&node, &status) {
            // An election also ends this wait, because each new leader commits an entry.
            node.core.raft.wait_applied(seen + 1, IDLE_EVERY).await.ok();
            continue;
        }
        // Each gets a turn in every round, so that one that keeps failing does not block the others.
        if let Some(step) = next_step(&node, &status) {
            take_step(&node, &step).await;
        }
        if node.core.raft.is_switching_sites()
            && let Err(error) = node.core.raft.advance_site_switch().await
        {
            tracing::info!(%error, "site.switch failed; will retry");
            sleep(AFTER_FAILURE).await;
        }
        if node.core.raft.can_resume_site_lease() {
            resume_site_lease(&node).await;
        }
    }
}

/// Whether only a new entry can give the leader something to do.
fn is_settled(node: &RunningNode, status: &NodeStatus) -> bool {
    next_step(node, status).is_none()
        && !has_pending_voter(node)
        && !node.core.raft.is_switching_sites()
        && node.core.state.sites().is_none_or(|sites| !sites.is_lease_suspended)
}

async fn take_step(node: &RunningNode, step: &MembershipStep) {
    let raft = &node.core.raft;
    // A new leader's state may be far behind its log and lack admitted members, so check again
    // once all committed entries are applied.
    if raft.read_barrier().await.is_err() || next_step(node, &raft.status()).as_ref() != Some(step)
    {
        return;
    }
    let result = match step {
        MembershipStep::Add(id, info) => raft.add_follower(*id, info.clone()).await,
        MembershipStep::Promote(id) => raft.promote(*id, CATCH_UP).await,
        MembershipStep::Remove(id) => raft.remove_member(*id).await,
    };
    match result {
        Ok(index) => tracing::info!(?step, index, "membership.step"),
        Err(ChangeError::NotLeader { .. }) => {}
        Err(error) => {
            tracing::debug!(?step, %error, "membership.step failed; will retry");
            sleep(AFTER_FAILURE).await;
        }
    }
}

async fn resume_site_lease(node: &RunningNode) {
    if let Err(failure) = propose(&node.core.raft, Command::Sites(SiteCommand::ResumeLease)).await {
        tracing::debug!(%failure, "site.lease_resume failed; will retry");
        sleep(AFTER_FAILURE).await;
        return;
    }
    let event = ClusterAuditEvent {
        operation: "resume-site-lease",
        subject: Vec::new(),
        client_ip: String::new(),
        message: "the site lease is enforced again because both sites are in sync".to_owned(),
        error: None,
    };
    events::record(&node.spool, event).await;
}

fn next_step(node: &RunningNode, status: &NodeStatus) -> Option<MembershipStep> {
    node.core.state.read(|view| {
        let admitted = view.state.cluster_members();
        // Until the first node is admitted, the list in the log is empty.
        if admitted.is_empty() {
            return None;
        }
        let sites = view.state.sites();
        let is_passive = |id| sites.is_some_and(|sites| sites.is_passive(id));
        // A switch moves all votes at once; single promotions would make writes wait for both sites.
        let is_switching = status.members.iter().any(|known| known.voter && is_passive(known.id));
        for (id, member) in admitted {
            let known = status.members.iter().find(|known| known.id == *id);
            match known {
                None => return Some(MembershipStep::Add(*id, node_info(member))),
                Some(known)
                    if member.role == MemberRole::Voter
                        && !known.voter
                        && !is_passive(*id)
                        && !is_switching
                        && known.lag.is_some_and(|lag| lag <= LAG_MAX)
                        && node.member_monitor.is_stable(*id) =>
                {
                    return Some(MembershipStep::Promote(*id));
                }
                Some(_) => {}
            }
        }
        status
            .members
            .iter()
            .find(|known| !admitted.contains_key(&known.id))
            .map(|known| MembershipStep::Remove(known.id))
    })
}
