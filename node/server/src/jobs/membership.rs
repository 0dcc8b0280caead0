//! Updates Raft's membership to match the members in the log. The log says who belongs to the
//! cluster; Raft's own list says who gets entries and who votes. The leader makes one change at a
//! time, so that a new leader can continue after any of them:
//!
//! ```text
//! admitted, unknown to Raft    → add as learner   (receives entries)
//! admitted as voter, no vote   → promote once it has caught up and was healthy for a while
//! known at other addresses     → update them
//! known to Raft, removed       → remove           (its connections are refused from then on)
//! passive, but has a vote      → take the next step of the site switch
//! ```
//!
//! A voter of the passive site stays a learner.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::records::MemberRole;
use conclave_domain::model::site::SiteCommand;
use conclave_raft::node::status::NodeStatus;
use conclave_raft::{NodeInfo, RaftHandle};

use super::autopilot::has_pending_voter;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::membership::members::node_info;
use crate::running_node::member::Member;

/// The shortest time between two comparisons of the lists.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a promotion waits for the last entries.
const CATCH_UP: Duration = Duration::from_secs(2);
/// A future voter is promoted when it lags by at most this many entries.
const LAG_MAX: u64 = 100;

/// One change of Raft's membership.
#[derive(Debug, PartialEq, Eq)]
enum MembershipStep {
    Add(u64, NodeInfo),
    Move(u64, NodeInfo),
    Promote(u64),
    Remove(u64),
}

pub(super) struct Membership {
    node: Arc<dyn Member>,
    /// The entry at which only a new one could give the leader something to do.
    settled_at: Option<u64>,
}

impl Membership {
    pub(super) fn new(node: Arc<dyn Member>) -> Self {
        Self { node, settled_at: None }
    }
}

impl Job for Membership {
    const SPEC: Spec = Spec::new(
        "membership",
        Scope::Leader,
        "Run `conclave cluster members`, and check that joining members are running and reachable.",
    )
    .on_entry()
    .retry(Duration::from_millis(200), Duration::from_millis(400));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (raft, applied) = (control.raft(), Some(control.raft().applied_index()));
        if applied == self.settled_at {
            return Ok(Next::Idle);
        }
        let step = next_step(&*self.node, control, &raft.status());
        let is_settled = step.is_none()
            && !has_pending_voter(control)
            && !raft.is_switching_sites()
            && control.state().sites().is_none_or(|sites| !sites.is_lease_suspended);
        self.settled_at = applied.filter(|_| is_settled);
        // Each gets a turn in every round, so that one that keeps failing does not block the others.
        let mut result = match step {
            Some(step) => take_step(raft, &step).await,
            None => Ok(()),
        };
        if raft.is_switching_sites() {
            let switched = raft.advance_site_switch().await;
            let switched =
                switched.inspect_err(|error| tracing::info!(%error, "site.switch failed"));
            result = result.and(switched.context(Exit::Unavailable, "cannot switch the site"));
        }
        if raft.can_resume_site_lease() {
            result = result.and(resume_site_lease(control).await);
        }
        result.map(|()| Next::After(PAUSE))
    }
}

async fn take_step(raft: &RaftHandle, step: &MembershipStep) -> Result<(), Failure> {
    let (result, action, id) = match step {
        MembershipStep::Add(id, info) => (raft.add_follower(*id, info.clone()).await, "add", id),
        MembershipStep::Move(id, NodeInfo { peer_address, api_url, .. }) => {
            (raft.set_addresses(*id, peer_address.clone(), api_url.clone()).await, "move", id)
        }
        MembershipStep::Promote(id) => (raft.promote(*id, CATCH_UP).await, "promote", id),
        MembershipStep::Remove(id) => (raft.remove_member(*id).await, "remove", id),
    };
    let index = result.context(Exit::Unavailable, format_args!("cannot {action} node {id}"))?;
    tracing::info!(?step, index, "membership.step");
    Ok(())
}

async fn resume_site_lease(control: &Control) -> Result<(), Failure> {
    let event = ClusterAuditEvent {
        operation: "resume-site-lease",
        subject: Vec::new(),
        client_ip: String::new(),
        message: "the site lease is enforced again because both sites are in sync".to_owned(),
        error: None,
    };
    events::commit(control, Command::Sites(SiteCommand::ResumeLease), event).await.map(drop)
}

fn next_step(node: &dyn Member, control: &Control, status: &NodeStatus) -> Option<MembershipStep> {
    control.state().read(|view| {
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
                    if (&known.info.peer_address, &known.info.api_url)
                        != (&member.peer_address, &member.api_url) =>
                {
                    return Some(MembershipStep::Move(*id, node_info(member)));
                }
                Some(known)
                    if member.role == MemberRole::Voter
                        && !known.voter
                        && !is_passive(*id)
                        && !is_switching
                        && known.lag.is_some_and(|lag| lag <= LAG_MAX)
                        && node.member_monitor().is_stable(*id) =>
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
