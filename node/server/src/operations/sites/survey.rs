//! Asks the voters of both sites how far they have replicated. This needs no leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::site::Sites;
use conclave_operations::GetSites;
use conclave_raft::timeline::{Phase, Report};

use crate::admin::sites::{Position, Site, SiteSurvey, SiteVoter};
use crate::operations::call::{Call, Outcome, Perform};
use crate::running_node::RunningNode;

/// A voter is in sync if it was up to date within this time, which is below the shortest site lease.
const IN_SYNC_WITHIN: Duration = Duration::from_secs(2);

impl Perform for GetSites {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let raft = &node.core.raft;
        let (sites, status, phase) = (current_sites(node)?, raft.status(), raft.timeline_phase());
        let switching = raft.is_switching_sites();
        let reports = raft.survey_sites().await;
        let voter = |id| SiteVoter {
            id,
            name: member_name(node, id),
            votes: status.members.iter().any(|member| member.id == id && member.voter),
            phase: reports
                .get(&id)
                .map_or("unreachable", |report| phase_name(report.phase))
                .to_owned(),
            position: reports.get(&id).map(position),
        };
        let site = |name: &str| {
            let voters: Vec<_> = sites.voters_of(name).into_iter().map(voter).collect();
            let positions = voters.iter().filter_map(|voter| voter.position);
            let position = positions.max_by_key(|position| (position.timeline, position.index));
            Site { name: name.to_owned(), position, voters }
        };
        let leader = status.reachable_leader().and_then(|id| reports.get_key_value(&id));
        Ok(SiteSurvey {
            active: sites.active.clone(),
            switching,
            leader: leader.map(|(id, _)| member_name(node, *id)),
            writes_suspended: leader.is_some_and(|(_, report)| report.are_writes_suspended),
            lease_s: sites.lease_s,
            lease_enforced: sites.lease().is_some(),
            fenced: phase.is_fenced(),
            conflict: raft.timeline_conflict().map(|id| member_name(node, id)),
            sites: sites.names().into_iter().map(site).collect(),
        })
    }
}

/// The voters that are up to date in this node's timeline.
pub(super) async fn voters_in_sync(node: &RunningNode) -> BTreeSet<u64> {
    let timeline = node.core.raft.timeline_report().timeline.id;
    let mut reports = node.core.raft.survey_sites().await;
    reports.retain(|_, report| {
        report.phase == Phase::Current
            && report.timeline.id == timeline
            && report.staleness.is_some_and(|age| age < IN_SYNC_WITHIN)
    });
    reports.into_keys().collect()
}

pub(super) fn current_sites(node: &RunningNode) -> Result<Arc<Sites>, Failure> {
    let message =
        "the cluster has no sites; name the first one with `conclave cluster site name NAME`";
    node.core.state.sites().ok_or_else(|| Failure::new(Exit::NotFound, message))
}

pub(super) fn member_name(node: &RunningNode, id: u64) -> String {
    let name =
        node.core.state.read(|view| Some(view.state.cluster_members().get(&id)?.name.clone()));
    name.unwrap_or_else(|| format!("node {id}"))
}

fn position(report: &Report) -> Position {
    Position {
        timeline: report.timeline.id.number,
        index: report.applied,
        staleness_ms: report.staleness.and_then(|age| age.as_millis().try_into().ok()),
    }
}

const fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Current => "current",
        Phase::Promised => "promised",
        Phase::Founding => "founding",
        Phase::Replaced => "replaced",
        Phase::Rejoining => "rejoining",
        Phase::Retired => "retired",
    }
}
