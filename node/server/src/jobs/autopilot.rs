//! What the leader does about members automatically: it asks each for its status, compares their digests, raises the
//! cluster's feature level once all support the next one, and removes dead members if that is
//! configured. Their health is in [`crate::cluster::member_monitor`].
//!
//! Removing a member changes what a majority is, so it is off by default. The passive site is never removed,
//! because its voters could then neither be promoted nor report their lost writes.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Change, Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::records::MemberRole;
use conclave_domain::state::State;
use conclave_raft::CallError;
use futures::future::join_all;
use tokio::time::Instant;

use crate::audit::events::{self, ClusterAuditEvent};
use crate::cluster::audit_segments;
use crate::cluster::peer_service::PeerStatus;
use crate::config::ClusterConfig;
use crate::running_node::member::Member;
use crate::running_node::peer_client::fetch_status;
use crate::running_node::settings::{SettingsView, retention_config};

/// How often members are asked, and how many rounds are skipped when nothing is pending.
const EVERY: Duration = Duration::from_millis(200);
const IDLE_ROUNDS: u32 = 10;
/// How long a member may take to respond.
const STATUS_DEADLINE: Duration = Duration::from_secs(1);
/// A member that has not responded for longer than this does not count as alive.
const ALIVE_WITHIN: Duration = Duration::from_secs(3);
/// A leader whose syncs take this long hands over to a voter that is faster by this factor.
const SLOW_SYNC: Duration = Duration::from_millis(250);
const SLOW_FACTOR: u32 = 5;

pub(super) struct Autopilot {
    node: Arc<dyn Member>,
    rounds_to_skip: u32,
}

impl Autopilot {
    pub(super) fn new(node: Arc<dyn Member>) -> Self {
        Self { node, rounds_to_skip: 0 }
    }
}

impl Drop for Autopilot {
    fn drop(&mut self) {
        self.node.member_monitor().clear();
    }
}

impl Job for Autopilot {
    const SPEC: Spec = Spec::new(
        "autopilot",
        Scope::Leader,
        "Run `conclave cluster members`, and check the leader's log.",
    )
    .every(EVERY)
    .retry(Duration::from_secs(2), Duration::from_secs(2));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (node, config) = (&*self.node, self.node.config());
        hand_over_if_drained(node, control).await;
        let is_witness = !config.cluster.leads;
        let is_change_pending = is_witness
            || node.is_draining()
            || has_pending_voter(control)
            || feature_level(control) < config.cluster.level_max && !config.cluster.holds_level;
        if self.rounds_to_skip > 0 && !is_change_pending {
            self.rounds_to_skip -= 1;
            return Ok(Next::Idle);
        }
        poll_members(node, control).await?;
        control.raft().set_witnesses(node.member_monitor().witnesses());
        let as_witness = is_witness
            .then(|| successor(node, control, |_| true))
            .flatten()
            .zip(Some("this node is a witness"));
        let as_slow = || faster_voter(node, control).zip(Some("the disk of this node is slow"));
        if let Some((target, reason)) = as_witness.or_else(as_slow) {
            control.transfer_leadership(Some(target), reason).await;
            if !control.raft().is_leader() {
                return Ok(Next::Idle);
            }
        }
        let raised = raise_feature_level(node, control).await;
        raised.and(remove_dead(node, control).await)?;
        self.rounds_to_skip = IDLE_ROUNDS;
        Ok(Next::Idle)
    }
}

fn feature_level(control: &Control) -> u32 {
    control.state().read(|view| view.state.feature_level())
}

fn is_passive(state: &State, id: u64) -> bool {
    state.sites().is_some_and(|sites| sites.is_passive(id))
}

/// Only to a voter that is in service, because drained voters would pass the leadership around without end.
async fn hand_over_if_drained(node: &dyn Member, control: &Control) {
    if !node.is_draining() {
        return;
    }
    let mut voters = control
        .raft()
        .status()
        .members
        .into_iter()
        .filter(|member| member.voter)
        .map(|member| member.id);
    let target = successor(node, control, |_| true)
        .or_else(|| voters.find(|id| node.member_monitor().is_stable(*id)));
    if target.is_some() {
        control.transfer_leadership(target, "this node is drained").await;
    }
}

/// The most up-to-date voter that would keep the leadership. Without one, a witness continues to lead.
fn successor(node: &dyn Member, control: &Control, is_fit: impl Fn(u64) -> bool) -> Option<u64> {
    let candidates = control.raft().status().members.into_iter().filter(|member| {
        member.voter
            && is_fit(member.id)
            && node.member_monitor().can_lead(member.id)
            && !control.state().read(|view| is_passive(view.state, member.id))
    });
    candidates.max_by_key(|member| member.matched).map(|member| member.id)
}

/// Every write waits for the leader's disk, but not for that of a single standby.
fn faster_voter(node: &dyn Member, control: &Control) -> Option<u64> {
    let own = control.raft().disk_latency().sync.filter(|sync| *sync >= SLOW_SYNC)?;
    let sync_time = |id| node.member_monitor().member(id)?.status?.sync_time;
    successor(node, control, |id| sync_time(id).is_some_and(|sync| sync <= own / SLOW_FACTOR))
}

/// Whether a member that should vote has no vote yet.
pub(super) fn has_pending_voter(control: &Control) -> bool {
    let status = control.raft().status();
    control.state().read(|view| {
        let mut voters = view.state.cluster_members().iter();
        voters.any(|(id, member)| {
            member.role == MemberRole::Voter
                && !is_passive(view.state, *id)
                && !status.members.iter().any(|known| known.id == *id && known.voter)
        })
    })
}

async fn poll_members(node: &dyn Member, control: &Control) -> Result<(), Failure> {
    let disks = node.cluster_disk_space();
    let me = control.node_id();
    let members = control.raft().members();
    let (disks, others) = (&disks, members.members.keys().copied().filter(|id| *id != me));
    let requests = others.map(|id| async move {
        let about = match fetch_status(control.raft(), id, disks, STATUS_DEADLINE).await {
            Ok(about) => Some(about),
            // The member is alive, but still starting.
            Err(CallError::Refused { reason, .. }) => {
                Some(PeerStatus { unhealthy_reason: Some(reason), ..PeerStatus::default() })
            }
            Err(_) => None,
        };
        (id, about)
    });
    // Taken now, because an unreachable member delays the responses, and this node would be far ahead of them.
    let own = node.divergence().report();
    let mut answers = join_all(requests).await;
    let reports = answers
        .iter_mut()
        .filter_map(|(id, status)| Some((*id, status.as_mut()?.digests.take()?)))
        .chain(own.map(|own| (me, own)))
        .collect();
    node.member_monitor().update(answers, Instant::now());
    node.divergence().review(reports).await
}

/// Raises the feature level to what all members support. Unreachable members block it, since they
/// may come back with their old version.
async fn raise_feature_level(node: &dyn Member, control: &Control) -> Result<(), Failure> {
    let present = feature_level(control);
    let mut ready = node.config().cluster.level_max;
    let members = control
        .state()
        .read(|view| view.state.cluster_members().keys().copied().collect::<Vec<_>>());
    for id in members.iter().filter(|id| **id != control.node_id()) {
        let health =
            node.member_monitor().member(*id).filter(|health| health.silent_for() < ALIVE_WITHIN);
        ready = ready.min(health.and_then(|known| known.status).map_or(0, |about| about.level));
    }
    // An empty list means that the state is not complete yet.
    if members.is_empty() || ready <= present {
        return Ok(());
    }
    // From the state, because the node's configuration follows it with a delay.
    if node.has_pending_hold()
        || SettingsView::of(node, control).applied_to(node.config()).cluster.holds_level
    {
        return Ok(());
    }
    let event = ClusterAuditEvent {
        operation: "raise-level",
        subject: vec![("level", ready.to_string())],
        client_ip: String::new(),
        message: format!("the cluster's feature level was raised from {present} to {ready}"),
        error: None,
    };
    let record = events::record_of(control, event);
    control
        .commit(Change::from(Command::RaiseLevel { level: ready }).audited(vec![record]))
        .await?;
    tracing::info!(level = ready, "level.raised");
    Ok(())
}

async fn remove_dead(node: &dyn Member, control: &Control) -> Result<(), Failure> {
    let status = control.raft().status();
    // During a switch, the votes do not show which voters the cluster needs.
    if control.raft().is_switching_sites() {
        return Ok(());
    }
    let mut members: Vec<RemovalCandidate> = control.state().read(|view| {
        let members = view.state.cluster_members().iter();
        members
            .filter(|(id, _)| !is_passive(view.state, **id))
            .map(|(id, member)| RemovalCandidate {
                id: *id,
                name: member.name.clone(),
                // A future voter without a vote counts as a non-voter.
                is_voter: status.members.iter().any(|known| known.id == *id && known.voter),
                silent: node
                    .member_monitor()
                    .member(*id)
                    .map_or(Duration::ZERO, |health| health.silent_for()),
                has_forked: node.divergence().has_forked(*id),
            })
            .collect()
    });
    members.sort_by_key(|member| std::cmp::Reverse(member.silent));
    if members.iter().all(|member| member.silent < ALIVE_WITHIN) {
        return Ok(());
    }
    let Some(config) = retention_config(node, control, "cluster")? else { return Ok(()) };
    let Some(dead) = member_to_remove(&members, &config.cluster) else { return Ok(()) };
    let checked = audit_segments::check_removal(control, dead.id).await;
    checked.map_err(|refusal| {
        Failure::new(refusal.exit, format!("cannot remove {}: {refusal}", dead.name))
    })?;
    let event = ClusterAuditEvent {
        operation: "remove-dead",
        subject: vec![
            ("node", dead.id.to_string()),
            ("name", dead.name.clone()),
            ("reachable", "false".to_owned()),
        ],
        client_ip: String::new(),
        message: format!(
            "{} (node {}) was removed: it was unreachable from the leader for {} s",
            dead.name,
            dead.id,
            dead.silent.as_secs()
        ),
        error: None,
    };
    events::commit(control, Command::RemoveMemberNode { node: dead.id }, event).await.map(drop)
}

/// A member, as seen when deciding whom to remove.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RemovalCandidate {
    id: u64,
    name: String,
    is_voter: bool,
    silent: Duration,
    /// Its removal would end the report of the changes that the cluster has lost.
    has_forked: bool,
}

/// The member to remove, if any, the longest silent first. A voter is removed only if enough voters
/// remain and a majority of them is alive, both before and after.
fn member_to_remove<'a>(
    members: &'a [RemovalCandidate],
    settings: &ClusterConfig,
) -> Option<&'a RemovalCandidate> {
    let after = settings.remove_dead_after?;
    let voters = members.iter().filter(|member| member.is_voter).count();
    let is_alive = |member: &&RemovalCandidate| member.is_voter && member.silent < ALIVE_WITHIN;
    let alive = members.iter().filter(is_alive).count();
    members.iter().filter(|member| member.silent >= after && !member.has_forked).find(|member| {
        let stay = voters.saturating_sub(1);
        !member.is_voter || stay >= settings.voters_min && alive > stay / 2 && alive > voters / 2
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const AFTER: Duration = Duration::from_mins(10);

    fn settings(voters_min: usize) -> ClusterConfig {
        ClusterConfig {
            remove_dead_after: Some(AFTER),
            voters_min,
            level_max: 0,
            holds_level: false,
            leads: true,
        }
    }

    /// Voters, then followers, by how many minutes they have been silent.
    fn members(voters: &[u64], followers: &[u64]) -> Vec<RemovalCandidate> {
        let all = voters.iter().map(|silent| (true, silent));
        let all = all.chain(followers.iter().map(|silent| (false, silent)));
        let members = (1..).zip(all).map(|(id, (is_voter, silent))| {
            let silent = Duration::from_mins(*silent);
            RemovalCandidate { id, name: format!("n{id}"), is_voter, silent, has_forked: false }
        });
        members.collect()
    }

    fn removed_id(members: &[RemovalCandidate], voters_min: usize) -> Option<u64> {
        member_to_remove(members, &settings(voters_min)).map(|member| member.id)
    }

    #[test]
    fn dead_voter_is_removed_only_if_enough_voters_remain() {
        assert_eq!(removed_id(&members(&[0, 0, 0, 11], &[]), 3), Some(4));
        assert_eq!(removed_id(&members(&[0, 0, 11], &[]), 3), None, "three must remain");
        assert_eq!(removed_id(&members(&[0, 0, 11], &[]), 2), Some(3));
        assert_eq!(removed_id(&members(&[0, 0, 0, 9], &[]), 3), None, "not silent for long enough");
        assert_eq!(
            removed_id(&members(&[0, 0, 0], &[11]), 3),
            Some(4),
            "followers are always removed"
        );
    }

    #[test]
    fn dead_voter_is_kept_without_a_live_majority() {
        assert_eq!(
            removed_id(&members(&[0, 0, 11, 11], &[]), 1),
            None,
            "two of four are not a majority"
        );
        assert_eq!(removed_id(&members(&[0, 0, 0, 11, 11], &[]), 3), Some(4));
        // Then the other one: three of four are alive, and then three of three.
        assert_eq!(removed_id(&members(&[0, 0, 0, 11], &[]), 3), Some(4));
        assert_eq!(removed_id(&members(&[0, 1, 1, 11], &[]), 1), None, "only one is alive");
    }

    #[test]
    fn forked_member_is_kept_without_protecting_others() {
        let mut members = members(&[0, 0, 0], &[99, 11]);
        members[3].has_forked = true;
        assert_eq!(removed_id(&members, 3), Some(5));
        assert_eq!(removed_id(&members[..4], 3), None);
    }

    #[test]
    fn no_member_is_removed_when_remove_dead_after_is_unset() {
        let never = ClusterConfig { remove_dead_after: None, ..settings(1) };
        assert_eq!(member_to_remove(&members(&[0, 0, 0, 99], &[99]), &never), None);
    }
}
