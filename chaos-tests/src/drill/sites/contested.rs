//! Scenarios in which a promotion is refused, has a rival, or is interrupted.

use std::collections::BTreeSet;

use conclave_raft::timeline::INDEX_GAP;
use conclave_server::admin::protocol::AdminStatus;
use conclave_server::admin::sites::SitePromotion;
use http::Method;
use tokio::time::Instant;

use super::ledger::LossWindow;
use super::operator::{Attempt, Operator};
use super::promotion::{lose_active_site, restart_old_site, wait_until_promotable};
use super::switch::wait_active;
use super::trial::Trial;
use crate::node_client::Asked;
use crate::process::cluster::{Cluster, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::process::poll::poll_until;

const REFUSED: &str = "an unsafe promotion changes nothing";
const HAS_LEADER: &str = "may still have a leader";
const STEPS: [&str; 4] = ["the agreement", "the first entry", "the snapshot", "the election"];

pub(super) async fn refused(trial: &mut Trial<'_>) -> Result<(), HarnessError> {
    let survivor = trial.any_node(trial.new);
    let operator = trial.testbed.operator(survivor);
    let before = timelines(&operator).await?;
    expect_refusal(trial, &operator.try_promote().await?, HAS_LEADER);

    let mut others = trial.testbed.cluster.voters();
    others.retain(|voter| *voter != survivor);
    trial.testbed.kill(&others).await?;
    wait_until_promotable(Instant::now()).await;
    // The survivor may have received the leader's last message some time after the kill.
    let attempt = poll_until(HEALTH_TIMEOUT, async || match operator.try_promote().await? {
        Err(refusal) if refusal.contains(HAS_LEADER) => Err(HarnessError(refusal)),
        attempt => Ok(attempt),
    })
    .await?;
    expect_refusal(trial, &attempt, "not a majority");

    trial.testbed.start(&others)?;
    wait_active(trial, trial.old).await?;
    let after = timelines(&operator).await?;
    if after != before {
        trial
            .violation(REFUSED, format_args!("the timelines changed from {before:?} to {after:?}"));
    }
    Ok(())
}

pub(super) async fn concurrent(trial: &mut Trial<'_>) -> Result<(), HarnessError> {
    let opened = lose_active_site(trial).await?;
    let mut voters = trial.testbed.nodes_in(trial.new);
    trial.rng.shuffle(&mut voters);
    let [one, other] = [0, 1].map(|at| trial.testbed.operator(voters[at]));
    let attempts: [_; 2] = tokio::join!(one.try_promote(), other.try_promote()).into();
    let promotions: Vec<_> = attempts.into_iter().flatten().flatten().collect();
    trial.count("successful commands", promotions.len());
    if promotions.len() > 1 {
        trial.violation("E6 one timeline", format_args!("both commands succeeded: {promotions:?}"));
    }
    complete(trial, opened, promotions).await
}

pub(super) async fn interrupted(trial: &mut Trial<'_>, round: usize) -> Result<(), HarnessError> {
    let opened = lose_active_site(trial).await?;
    let (step, operator) = (round % STEPS.len(), trial.any_operator(trial.new));
    let testbed = &mut *trial.testbed;
    let voters = testbed.nodes_in(trial.new);
    let respond =
        |statuses: &[Option<AdminStatus>]| voters.iter().all(|at| statuses[*at].is_some());
    let statuses = testbed.cluster.wait_for("the status of the passive site", respond).await?;
    let ends =
        voters.iter().flat_map(|at| &statuses[*at]).map(|status| (status.term, status.last_log));
    let (term, last) = ends.max().unwrap_or_default();
    let (gauge, threshold) = [
        ("term", term + 1),
        ("applied_index", last + 1),
        ("applied_index", last + INDEX_GAP),
        ("is_leader", 1),
    ][step];
    let interrupt = async {
        let has_reached =
            async |at| raft_gauge(&testbed.cluster, at, gauge).await >= Some(threshold);
        let promoted = testbed.first_to(&voters, STEPS[step], has_reached).await?;
        testbed.kill(&[promoted]).await?;
        testbed.start(&[promoted])
    };
    let (attempt, restarted) = tokio::join!(operator.promote(), interrupt);
    restarted?;
    trial.count(&format!("kills after {}", STEPS[step]), 1);
    complete(trial, opened, attempt.into_iter().map(|(_, promotion)| promotion).collect()).await
}

/// Unlike the status, the metrics do not wait for members that are down.
async fn raft_gauge(cluster: &Cluster, position: usize, name: &str) -> Option<u64> {
    let request = Asked::new(Method::GET, "/metrics", "");
    let metrics = cluster.client(position).ok()?.request(request).await.ok()?.text();
    let prefix = format!("conclave_raft_{name} ");
    metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

/// Repeats the command until the site has a leader, and brings the old site back.
async fn complete(
    trial: &mut Trial<'_>,
    opened: Instant,
    mut promotions: Vec<SitePromotion>,
) -> Result<(), HarnessError> {
    let operator = trial.any_operator(trial.new);
    poll_until(HEALTH_TIMEOUT, async || {
        match operator.try_promote().await? {
            Ok(promotion) => promotions.push(promotion),
            Err(refusal) => drop(operator.status().await?.leader.ok_or(HarnessError(refusal))?),
        }
        Ok(())
    })
    .await?;
    let kept_index =
        promotions.iter().map(|promotion| promotion.kept_index).fold(trial.first_index, u64::max);
    restart_old_site(trial, LossWindow { kept_index, opened, closed: Instant::now() }).await?;
    let mut numbers = timelines(&operator).await?;
    numbers.extend(promotions.iter().filter_map(|promotion| promotion.timeline));
    if numbers.len() != 1 {
        trial.violation(
            "E6 one timeline",
            format_args!("the voters and commands reported the timelines {numbers:?}"),
        );
    }
    Ok(())
}

fn expect_refusal(trial: &mut Trial<'_>, attempt: &Attempt<SitePromotion>, reason: &str) {
    if !attempt.as_ref().is_err_and(|refusal| refusal.contains(reason)) {
        trial.violation(
            REFUSED,
            format_args!("expected a refusal with {reason:?}, got {attempt:?}"),
        );
    }
}

async fn timelines(operator: &Operator) -> Result<BTreeSet<u64>, HarnessError> {
    let voters = operator.status().await?.sites.into_iter().flat_map(|site| site.voters);
    Ok(voters.filter_map(|voter| Some(voter.position?.timeline)).collect())
}
