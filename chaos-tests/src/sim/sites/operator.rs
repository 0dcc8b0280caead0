//! The operator's commands. Any of them may fail because of a fault.

use conclave_domain::model::command::Command;
use conclave_domain::model::site::SiteCommand;
use conclave_raft::sites::PromoteError;
use conclave_raft::timeline::{Phase, TimelineId};
use tokio::time::sleep;

use super::cluster::{Cluster, PROMOTE_AFTER, Site};
use crate::sim::setup::{commit, node_command};

const ATTEMPTS: usize = 3;

pub(super) async fn switch(cluster: &Cluster, site: Site) {
    let Some((_, leader)) = cluster.leader() else { return };
    cluster.switched.borrow_mut().insert(leader.handle.timeline_report().timeline.id);
    let command = Command::Sites(SiteCommand::Switch(site.name()));
    let result = commit(&leader.handle, command, &mut cluster.rng()).await;
    cluster.findings.count("switches", result.is_ok());
}

pub(super) async fn set_lease(cluster: &Cluster, seconds: u32) {
    let Some((_, leader)) = cluster.leader() else { return };
    commit(&leader.handle, Command::Sites(SiteCommand::SetLease(seconds)), &mut cluster.rng())
        .await
        .ok();
}

/// Repeats `conclave cluster site promote` until it succeeds, or a few attempts have failed.
pub(super) async fn promote(cluster: &Cluster, site: Site) -> Option<TimelineId> {
    let mut voters: Vec<_> =
        cluster.voters(site).filter(|at| cluster.node(*at).is_some()).collect();
    cluster.rng().shuffle(&mut voters);
    for at in voters.into_iter().cycle().take(ATTEMPTS) {
        sleep(PROMOTE_AFTER * 9 / 8).await;
        let Some(node) = cluster.node(at) else { continue };
        let plan = node.handle.plan_promotion().await;
        cluster.findings.count("promotions refused", plan.is_err());
        if let Ok(plan) = plan
            && let Ok(timeline) = nominate(cluster, site, at, plan.candidate).await
        {
            cluster.printed.borrow_mut().insert(timeline, plan.report.applied);
            return Some(timeline);
        }
    }
    None
}

/// The second half of the command. Its plan may be outdated, so it must be safe with any candidate.
pub(super) async fn nominate(
    cluster: &Cluster,
    site: Site,
    at: usize,
    candidate: u64,
) -> Result<TimelineId, PromoteError> {
    let (node, mut rng) = (cluster.node(at).ok_or(PromoteError::Interrupted)?, cluster.rng());
    let timeline = rng.bytes();
    let command = node_command(
        Command::Sites(SiteCommand::Promote { site: site.name(), timeline }),
        &mut rng,
    );
    let result = node.handle.promote_site(candidate, timeline, command).await;
    cluster.findings.count("candidacies interrupted", result == Err(PromoteError::Interrupted));
    cluster
        .findings
        .count("candidacies lost to another", matches!(result, Err(PromoteError::InProgress(_))));
    Ok(result?.id)
}

/// Promotes a site, and lets its leader accept some writes.
pub(super) async fn fail_over(cluster: &Cluster, site: Site) {
    if let Some(timeline) = promote(cluster, site).await {
        cluster
            .wait_for(cluster.voters(site), 8_000, |node| {
                node.is_leader() && {
                    let report = node.timeline_report();
                    report.timeline.id == timeline
                        && report.phase == Phase::Current
                        && report.is_committed
                }
            })
            .await;
        cluster.write_to_leaders().await;
        cluster.write_to_leaders().await;
    }
}
