//! Scenarios with a planned change of the active site.

use std::time::Duration;

use conclave_server::admin::client as admin;
use conclave_server::admin::protocol::{AdminStatus, MemberStatus};
use tokio::time::Instant;

use super::traffic::Route;
use super::trial::Trial;
use crate::process::command::HarnessError;
use crate::process::wan::Location;

const PAUSE_TARGET: Duration = Duration::from_secs(1);
const SEAMLESS: &str = "E5 a switch fails no request";
const STEPS: [&str; 4] =
    ["the command", "the joint configuration", "the move of the votes", "the leadership transfer"];

pub(super) async fn there_and_back(trial: &mut Trial<'_>) -> Result<(), HarnessError> {
    let connections = trial.testbed.balancer()?.accepted_connections().await?;
    for site in [trial.new, trial.old] {
        switch_to(trial, site).await?;
    }
    trial.traffic.stop().await;
    trial.forbid_failures(SEAMLESS, |_| true);
    let reopened = trial.testbed.balancer()?.accepted_connections().await? - connections;
    if reopened > 0 {
        trial.violation(SEAMLESS, format_args!("clients had to reopen {reopened} connections"));
    }
    Ok(())
}

pub(super) async fn switch_to(trial: &mut Trial<'_>, site: Location) -> Result<(), HarnessError> {
    let location = if trial.rng.chance(500) { trial.old } else { trial.new };
    let started = Instant::now();
    trial.any_operator(location).switch(site).await?;
    trial.measure("duration of a switch", None, started.elapsed());
    wait_active(trial, site).await?;
    trial.measure(
        "write pause in a switch",
        Some(PAUSE_TARGET),
        trial.traffic.longest_pause(started),
    );
    Ok(())
}

/// The killed leader stays down until the switch has completed without another command.
pub(super) async fn interrupted(trial: &mut Trial<'_>, round: usize) -> Result<(), HarnessError> {
    let (site, step, started) = (trial.new, round % STEPS.len(), Instant::now());
    let operator = trial.any_operator(site);
    let testbed = &mut *trial.testbed;
    let interrupt = async {
        let has_reached = async |at: usize| {
            let status = admin::status(&testbed.cluster.nodes[at].spec.data()).await;
            status.is_ok_and(|status| steps_taken(&status, site) > step)
        };
        let leader = testbed.first_to(&testbed.cluster.voters(), STEPS[step], has_reached).await?;
        testbed.kill(&[leader]).await.map(|()| leader)
    };
    // The command fails if its own node is killed.
    let (outcome, killed) = tokio::join!(operator.switch(site), interrupt);
    let killed =
        killed.map_err(|error| HarnessError(format!("{error}; the command: {outcome:?}")))?;
    wait_active(trial, site).await?;
    trial.count(&format!("kills after {}", STEPS[step]), 1);
    trial.measure(
        "write pause in an interrupted switch",
        None,
        trial.traffic.longest_pause(started),
    );
    trial.testbed.start(&[killed])
}

/// Waits until only the voters of a site vote, and the cluster accepts writes.
pub(super) async fn wait_active(trial: &Trial<'_>, site: Location) -> Result<(), HarnessError> {
    let is_active = |status: &AdminStatus| {
        status.part == "leader"
            && status.members.iter().all(|member| member.votes == is_in(member, site))
    };
    let what = format!("site {} to be active", site.name());
    trial
        .testbed
        .cluster
        .wait_for(&what, |statuses| statuses.iter().flatten().any(is_active))
        .await?;
    trial.traffic.next_write(Route::Balancer).await.map(drop)
}

/// How many of [`STEPS`] a leader has taken; 0 for other nodes.
fn steps_taken(status: &AdminStatus, site: Location) -> usize {
    let voters = status.members.iter().filter(|member| member.votes);
    let (new, old): (Vec<_>, Vec<_>) = voters.partition(|member| is_in(member, site));
    let steps = [
        status.part == "leader" && status.active_site.as_deref() == Some(site.name()),
        !new.is_empty(),
        old.len() <= 1,
        new.iter().any(|member| member.id == status.node_id),
    ];
    steps.into_iter().take_while(|is_taken| *is_taken).count()
}

fn is_in(member: &MemberStatus, site: Location) -> bool {
    member.site.as_deref() == Some(site.name())
}
