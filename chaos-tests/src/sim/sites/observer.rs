//! Checks what must hold at every moment, and records the timelines that appear.

use conclave_raft::timeline::{Phase, Report};
use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, Founded, POLL_INTERVAL, Site, values};
use super::invariants::{CONVERGENCE, FENCE, SUCCESSION, SWITCH};
use crate::sim::final_state::HEAL_TIMEOUT;
use crate::sim::machine::RunningNode;

/// Returns at the first violation.
pub(super) async fn watch(cluster: &Cluster) {
    while cluster.findings.violations.borrow().is_empty() {
        sleep(POLL_INTERVAL).await;
        sample(cluster);
    }
}

pub(super) fn sample(cluster: &Cluster) {
    for (at, machine) in cluster.simulation.machines.borrow().iter().enumerate() {
        let Some(node) = &machine.running else { continue };
        if let Some(error) = node.storage_error() {
            if !cluster.bad_disks.borrow().contains(&at) {
                cluster
                    .findings
                    .report("no fault without cause", format!("node {}: {error}", machine.id));
            }
            continue;
        }
        let report = node.handle.timeline_report();
        check_fence(cluster, at, node, &report);
        if report.timeline.id.number > 0 {
            record_timeline(cluster, node, &report);
        }
        if node.handle.is_leader() && node.handle.is_switching_sites() {
            check_voters(cluster, node);
            if let Some(sample) = machine.sample(&cluster.network) {
                cluster.terms.borrow_mut().observe(sample);
            }
        }
    }
}

/// Waits until all members follow one leader, and returns false if they report a conflict instead.
pub(super) async fn settle(cluster: &Cluster) -> bool {
    let deadline = Instant::now() + HEAL_TIMEOUT / 2;
    while Instant::now() < deadline {
        if cluster.nodes().any(|(_, node)| node.handle.timeline_conflict().is_some()) {
            cluster.findings.count("conflicts reported", true);
            if !cluster.may_conflict.get() {
                cluster
                    .findings
                    .report(CONVERGENCE, format!("conflict without cause: {}", cluster.describe()));
            }
            return false;
        }
        if is_settled(cluster) {
            return true;
        }
        sleep(POLL_INTERVAL).await;
    }
    cluster.findings.report(CONVERGENCE, format!("not converged: {}", cluster.describe()));
    false
}

fn is_settled(cluster: &Cluster) -> bool {
    let Some((_, leader)) = cluster.leader() else { return false };
    let raft = &leader.handle;
    let follows = |node: RunningNode| {
        node.handle.timeline_phase() == Phase::Current
            && node.handle.leadership() == raft.leadership()
            && node.handle.staleness().is_some()
            && node.handle.applied_index() == raft.applied_index()
    };
    cluster.all().all(|at| cluster.node(at).is_some_and(follows))
        && !raft.is_switching_sites()
        && missing_votes(&leader).is_empty()
        && !raft.are_writes_suspended()
        && leader.state.sites().is_some_and(|sites| sites.lease_s == 0 || !sites.is_lease_suspended)
}

fn check_fence(cluster: &Cluster, at: usize, node: &RunningNode, report: &Report) {
    let (id, number) = (cluster.id(at), report.timeline.id.number);
    let mut fenced_at = cluster.fenced_at.borrow_mut();
    let since = *fenced_at.entry((at, number)).or_insert_with(Instant::now);
    let breach = if fenced_at.range((at, number + 1)..(at + 1, 0)).next().is_some() {
        "has returned to a timeline that it had left"
    } else if cluster.network.has_responded_below(id, number, since) {
        "has responded in a timeline that it had left"
    } else if report.phase.is_fenced() && node.handle.staleness().is_some() {
        "serves reads although it is fenced"
    } else if node.handle.is_checking_timeline()
        && node.handle.is_leader()
        && cluster.switched.borrow().is_empty()
    {
        "was elected before it had checked for a promotion"
    } else {
        return;
    };
    cluster.findings.report(FENCE, format!("node {id} {breach}: {}", cluster.describe()));
}

fn record_timeline(cluster: &Cluster, node: &RunningNode, report: &Report) {
    let (timeline, mut timelines) = (&report.timeline, cluster.timelines.borrow_mut());
    let site = if timeline.voters.contains(&cluster.id(0)) { Site::A } else { Site::B };
    let founded = timelines.entry(timeline.id).or_insert_with(|| Founded {
        timeline: timeline.clone(),
        site,
        inherited: None,
    });
    if report.phase == Phase::Current {
        founded.inherited.get_or_insert_with(|| values(&node.state, &cluster.variables));
    }
    let (number, reached) = (timeline.id.number, report.applied.max(timeline.first_index));
    for (id, other) in timelines.iter() {
        let first = other.timeline.first_index;
        if id.number == number && *id != timeline.id && other.site == site {
            cluster.findings.report(
                SUCCESSION,
                format!("site {site:?} has two timelines with the number {number}"),
            );
        } else if id.number > number && first <= reached {
            let detail = format!(
                "timeline {} starts at {first}, but timeline {number} has reached {reached}",
                id.number
            );
            cluster.findings.report(SUCCESSION, detail);
        }
    }
}

/// A majority of the voters protects a write only if a switch does not reduce them to a minority of each site.
fn check_voters(cluster: &Cluster, leader: &RunningNode) {
    let (Some(sites), list) = (leader.state.sites(), leader.handle.members()) else { return };
    let has_vote = |id| list.members.get(&id).is_some_and(|member| member.voter);
    if !sites.names().iter().any(|site| sites.has_majority(site, has_vote)) {
        let voters: Vec<_> = list.members.keys().filter(|id| has_vote(**id)).collect();
        cluster.findings.report(SWITCH, format!("writes depend on the voters {voters:?} alone"));
    }
}

/// The voters of the active site that have yet to get their vote.
fn missing_votes(node: &RunningNode) -> Vec<u64> {
    let (sites, list) = (node.state.sites(), node.handle.members());
    let active = sites.iter().flat_map(|sites| sites.voters_of(&sites.active));
    active.filter(|id| list.members.get(id).is_some_and(|member| !member.voter)).collect()
}
