//! Asks the leader about the members, for the monitor of this node and for the routes below `/cluster`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_raft::Leadership;
use conclave_raft::node::status::{NodeState, NodeStatus};
use conclave_raft::timeline::Phase;
use futures::future::join_all;
use serde::de::DeserializeOwned;

use crate::admin::health::Problem;
use crate::cluster::host_health::DISK_HANGING;
use crate::cluster::monitor::{Observation, Observations, REPORT_MS_MAX};
use crate::cluster::peer_service::{PeerStatus, SERVICE_MEMBERS, SERVICE_STATUS};
use crate::cluster::{job_status, site_health};
use crate::cluster_ca::inventory::REPORT_TTL;
use crate::edge_status;
use crate::running_node::RunningNode;

const INTERVAL: Duration = Duration::from_secs(5);
/// How long a report waits for the leader.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_millis(750);
/// Time for a new leader to hear from the members, which would all count as silent before.
const NEW_LEADER_DELAY: Duration = Duration::from_millis(500);

/// Keeps the monitor of a node up to date.
pub(super) struct Monitor {
    node: Arc<RunningNode>,
    /// The leadership in the last round.
    seen: Option<Leadership>,
}

impl Monitor {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, seen: None }
    }
}

impl Job for Monitor {
    const SPEC: Spec =
        Spec::new("member-status", Scope::Member, "Restart the member.").every(INTERVAL);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let leadership = Some(control.raft().leadership());
        if std::mem::replace(&mut self.seen, leadership) != leadership {
            self.node.core.peer_service.edges.leader_changed();
            return Ok(Next::After(NEW_LEADER_DELAY));
        }
        refresh(&self.node).await;
        edge_status::refresh(&self.node).await;
        let has_stopped = control.raft().status().state == NodeState::Stopped;
        Ok(if has_stopped { Next::Done } else { Next::Idle })
    }

    async fn event(&mut self, control: &Control) {
        let seen = self.seen.unwrap_or_else(|| control.raft().leadership());
        control.raft().wait_leadership_change(seen).await;
    }
}

/// Lets other members ask this node about the members while it leads.
pub(crate) fn serve_observations(node: &Arc<RunningNode>) {
    let weak = Arc::downgrade(node);
    node.core.peer_service.serve_observations(Box::new(move || observe(&*weak.upgrade()?)));
}

pub(crate) async fn refresh(node: &RunningNode) {
    let observations = ask_leader(node).await;
    let (counts, now) = (node.app.take_request_counts(), node.core.control.now());
    let (status, sites) = (node.core.raft.status(), node.core.state.sites());
    if !observations.is_empty() {
        let is_down = |id| observations.get(&id).is_some_and(|one| !one.is_reachable());
        node.core.peer_service.diagnoses.retain_notices(is_down);
    }
    node.cluster_monitor.record(&status, sites.as_deref(), &observations, counts, now);
}

/// What can be found out about the members now. Those about which nothing is known are missing.
pub(crate) async fn survey(node: &RunningNode, status: &NodeStatus) -> Observations {
    let mut observations = match status.reachable_leader() {
        Some(_) => ask_leader(node).await,
        None if node.core.raft.is_removed() => Observations::new(),
        None if node.core.raft.timeline_phase() != Phase::Current => Observations::new(),
        None => ask_voters(node, status).await,
    };
    // The leader's copy of this node's status may be seconds old.
    let Observation { lag_entries, jobs, mut problems, .. } =
        observations.remove(&status.node_id).unwrap_or_default();
    let own = from_response(node.core.peer_service.own_status().ok());
    if status.state != NodeState::Leader {
        problems.clone_from(&own.problems);
    }
    observations.insert(status.node_id, Observation { lag_entries, jobs, problems, ..own });
    observations
}

async fn ask_leader(node: &RunningNode) -> Observations {
    let observations = match node.core.raft.leader().filter(|id| *id != node.identity.node_id) {
        Some(leader) => ask(node, leader, SERVICE_MEMBERS).await,
        None => observe(node),
    };
    observations.unwrap_or_default()
}

/// Shows which voters are missing for a majority, or for a promotion.
async fn ask_voters(node: &RunningNode, status: &NodeStatus) -> Observations {
    let sites = node.core.state.sites();
    let has_site = |id| sites.as_ref().is_some_and(|sites| sites.site_of(id).is_some());
    let voters = status
        .members
        .iter()
        .filter(|one| (one.voter || has_site(one.id)) && one.id != status.node_id);
    let calls = voters.map(|one| async move {
        let mut observation = from_response(ask(node, one.id, SERVICE_STATUS).await);
        if !observation.is_reachable() {
            observation.diagnosis =
                node.core.peer_service.diagnoses.explain(&node.core.raft, one.id);
        }
        (one.id, observation)
    });
    join_all(calls).await.into_iter().collect()
}

async fn ask<T: DeserializeOwned>(node: &RunningNode, member: u64, service: u8) -> Option<T> {
    let response = node.core.raft.call(member, service, Vec::new(), CALL_TIMEOUT).await;
    serde_json::from_slice(&response.ok()?).ok()
}

fn from_response(response: Option<PeerStatus>) -> Observation {
    let Some(PeerStatus {
        version, level, unhealthy_reason, disk, backup, problems, coverage, ..
    }) = response
    else {
        return Observation::default();
    };
    Observation {
        silent_ms: Some(0),
        version: Some(version),
        level,
        unhealthy_reason,
        disk,
        backup,
        problems,
        coverage,
        ..Observation::default()
    }
}

/// The problems of the sites, and what the leader's jobs have found.
fn leader_problems(node: &RunningNode, observations: &Observations) -> Vec<Problem> {
    let mut problems = Vec::new();
    if let Some(sites) = node.core.state.sites() {
        problems.extend(site_health::leader_problems(&node.core.raft, &sites, observations));
    }
    if node.exposed_secrets.load(Ordering::Relaxed) > 0 {
        problems.push(Problem::warning(
            "exposed-secrets",
            "Some exposed secrets have not been rotated.",
            "Run `conclave cluster keys exposed` on any member to list them.",
        ));
    }
    if node.issuers.any(|findings| !findings.leftovers.is_empty()) {
        problems.push(Problem::warning(
            "leftover-users",
            "At least one database user has no lease and could not be dropped.",
            "Run `conclave cluster status` to see the users and the reasons.",
        ));
    }
    problems
}

/// What this node knows about the members; `None` unless it leads.
fn observe(node: &RunningNode) -> Option<Observations> {
    let status =
        Some(node.core.raft.status()).filter(|status| status.state == NodeState::Leader)?;
    let clocks = node.core.certificate_reports.snapshot(REPORT_TTL);
    let median = clocks.median_clock();
    let observations = status.members.iter().map(|member| {
        let is_self = member.id == status.node_id;
        let health = node.member_monitor.member(member.id);
        let report_age = health.as_ref().map(|health| health.silent_for().as_millis());
        let (silent_for, reported) = if is_self {
            (Some(Duration::ZERO), node.core.peer_service.own_status().ok())
        } else {
            (member.silent_for, health.and_then(|health| health.status))
        };
        let mut observation = Observation {
            silent_ms: silent_for.and_then(|time| u32::try_from(time.as_millis()).ok()),
            lag_entries: member.matched.and(member.lag),
            report_age_ms: report_age.and_then(|ms| u64::try_from(ms).ok()),
            clock_ahead_ms: clocks
                .members
                .get(&member.id)
                .map(|(_, ahead)| ahead.saturating_sub(median)),
            ..from_response(reported)
        };
        if observation.is_reachable() {
            observation.diagnosis =
                node.core.peer_service.diagnoses.recent_fault(member.id, &member.info.name);
        } else {
            // A member with a hanging disk may still report, although it acknowledges no heartbeat.
            let is_recent = observation.report_age_ms.is_some_and(|age| age < REPORT_MS_MAX);
            let mut reported = std::mem::take(&mut observation.problems).into_iter();
            observation.diagnosis = reported
                .find(|one| is_recent && one.code == DISK_HANGING)
                .or_else(|| node.core.peer_service.diagnoses.explain(&node.core.raft, member.id));
        }
        (member.id, observation)
    });
    let mut observations: Observations = observations.collect();
    let problems = leader_problems(node, &observations);
    observations.entry(status.node_id).and_modify(|own| {
        own.problems.extend(problems);
        own.jobs = job_status::statuses(&node.core.control, &node.identity.name, |scope| {
            scope != Scope::Member
        });
    });
    Some(observations)
}
