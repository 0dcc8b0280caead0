//! Scenarios in which the passive site is promoted, and the old site returns.

use std::time::Duration;

use futures::future::try_join_all;
use http::StatusCode;
use tokio::time::{Instant, sleep, sleep_until};

use super::ledger::LossWindow;
use super::switch::{switch_to, wait_active};
use super::traffic::{MARKER, Record, Route};
use super::trial::{Trial, expect_status};
use crate::node_client::result_summary;
use crate::process::cluster::HEALTH_TIMEOUT;
use crate::process::command::HarnessError;
use crate::process::poll::poll_until;
use crate::process::wan::{Location, ROUND_TRIP};

/// `site promote` is refused until the site has been without a leader for this long.
const LEADERLESS_MIN: Duration = Duration::from_secs(10);
const FIRST_WRITE_TARGET: Duration = Duration::from_secs(10);
pub(super) const FENCE_TARGET: Duration = Duration::from_secs(2);
pub(super) const FENCED: &str = "E8 the old site is fenced";

pub(super) async fn after_site_loss(trial: &mut Trial<'_>) -> Result<(), HarnessError> {
    let opened = lose_active_site(trial).await?;
    let window = promote(trial, opened, Route::Balancer, Some(FIRST_WRITE_TARGET)).await?;
    restart_old_site(trial, window).await
}

pub(super) async fn after_partition(trial: &mut Trial<'_>) -> Result<(), HarnessError> {
    let opened = cut(trial).await?;
    wait_until_promotable(opened).await;
    let window = promote(trial, opened, Route::NewSite, Some(FIRST_WRITE_TARGET)).await?;
    trial.traffic.next_write(Route::OldSite).await?;
    let fenced = reconnect(trial).await?;
    // A response that left before the fence can arrive after it.
    let records = trial.traffic.records();
    let in_flight = records.iter().filter(|record| record.sent < fenced).map(|record| record.done);
    trial.window = Some(LossWindow {
        closed: in_flight.fold(fenced, Instant::max) + Duration::from_nanos(1),
        ..window
    });
    switch_to(trial, trial.old).await
}

pub(super) async fn with_lease(trial: &mut Trial<'_>, seconds: u32) -> Result<(), HarnessError> {
    trial.any_operator(trial.old).set_lease(seconds).await?;
    let reader = trial.any_client(trial.old)?;
    trial.traffic.add_reader(Route::OldSite, reader);
    let opened = cut(trial).await?;
    wait_until_promotable(opened).await;
    let target = (u64::from(seconds) < LEADERLESS_MIN.as_secs()).then_some(FIRST_WRITE_TARGET);
    trial.window = Some(promote(trial, opened, Route::NewSite, target).await?);
    let is_refusal = |record: &Record| {
        record.route == Route::OldSite
            && record.is_write()
            && record.done > opened
            && record.status == Some(StatusCode::SERVICE_UNAVAILABLE)
    };
    let refused = trial.traffic.wait_for("the old site to refuse a write", is_refusal).await?;
    trial.measure(
        &format!("partition to first 503 with a lease of {seconds} s"),
        None,
        refused - opened,
    );
    trial.forbid_failures("reads continue without the site lease", |record| {
        record.route == Route::OldSite && !record.is_write()
    });
    reconnect(trial).await?;
    let operator = trial.any_operator(trial.new);
    poll_until(HEALTH_TIMEOUT, async || {
        let is_enforced = operator.status().await?.lease_enforced;
        is_enforced
            .then_some(())
            .ok_or_else(|| HarnessError::new("the site lease is still suspended"))
    })
    .await?;
    operator.set_lease(0).await
}

/// Kills the active site, and waits until the other can be promoted. Returns when they lost contact.
pub(super) async fn lose_active_site(trial: &mut Trial<'_>) -> Result<Instant, HarnessError> {
    // The link fails first. Otherwise, it would still deliver every acknowledged write.
    let opened = cut(trial).await?;
    sleep(Duration::from_millis(trial.rng.below(500))).await;
    trial.testbed.kill(&trial.testbed.nodes_in(trial.old)).await?;
    trial.testbed.wan.heal()?;
    wait_until_promotable(opened).await;
    Ok(opened)
}

pub(super) async fn wait_until_promotable(contact_lost: Instant) {
    sleep_until(contact_lost + LEADERLESS_MIN + ROUND_TRIP).await;
}

pub(super) async fn restart_old_site(
    trial: &mut Trial<'_>,
    window: LossWindow,
) -> Result<(), HarnessError> {
    trial.window = Some(window);
    mark_new_timeline(trial).await?;
    let started = Instant::now();
    trial.testbed.start(&trial.testbed.nodes_in(trial.old))?;
    if watch(trial, trial.old).await?.iter().any(|node| node.last_old_value.is_some()) {
        trial.violation(FENCED, "a restarted voter returned a value of the old timeline");
    }
    trial.measure("restart to passive", None, started.elapsed());
    wait_active(trial, trial.new).await
}

/// Starts a writer at each site, and then separates the sites.
async fn cut(trial: &mut Trial<'_>) -> Result<Instant, HarnessError> {
    for (route, site) in [(Route::OldSite, trial.old), (Route::NewSite, trial.new)] {
        let client = trial.any_client(site)?;
        trial.traffic.add_writer(route, client);
    }
    trial.traffic.next_write(Route::NewSite).await?;
    trial.testbed.wan.cut()?;
    Ok(Instant::now())
}

/// The window closes with the first write on `route`, which must not lead to the old site.
async fn promote(
    trial: &mut Trial<'_>,
    opened: Instant,
    route: Route,
    target: Option<Duration>,
) -> Result<LossWindow, HarnessError> {
    let (started, promotion) = trial.any_operator(trial.new).promote().await?;
    let is_first = |record: &Record| {
        record.route == route && record.is_acknowledged_write() && record.done > started
    };
    let closed = trial.traffic.wait_for("a write after the promotion", is_first).await?;
    let what = if target.is_some() {
        "promote to first write"
    } else {
        "promote to first write with a long lease"
    };
    trial.measure(what, target, closed - started);
    let kept_index = promotion.kept_index;
    if kept_index < trial.first_index {
        trial.violation(
            "E7 replicated writes are kept",
            format_args!("only entries up to {kept_index} were kept"),
        );
    }
    Ok(LossWindow { kept_index, opened, closed })
}

/// Restores the link, and waits until the old site is passive. Returns when its last voter was fenced.
async fn reconnect(trial: &mut Trial<'_>) -> Result<Instant, HarnessError> {
    mark_new_timeline(trial).await?;
    trial.testbed.wan.heal()?;
    let healed = Instant::now();
    let nodes = watch(trial, trial.old).await?;
    if nodes.iter().any(|node| node.last_old_value > node.fenced) {
        trial.violation(FENCED, "a fenced voter returned a value of the old timeline");
    }
    let fenced = nodes.iter().filter_map(|node| node.fenced).fold(healed, Instant::max);
    trial.measure("reconnection to fence", Some(FENCE_TARGET), fenced - healed);
    trial.measure("reconnection to passive", None, healed.elapsed());
    wait_active(trial, trial.new).await?;
    Ok(fenced)
}

/// Sets the marker to a value that only the new timeline has, and waits until the follower returns it.
pub(super) async fn mark_new_timeline(trial: &mut Trial<'_>) -> Result<(), HarnessError> {
    let request = trial.testbed.cluster.admin.write_request(MARKER, trial.label.clone());
    expect_status(&trial.any_client(trial.new)?, request, &[StatusCode::CREATED]).await?;
    watch(trial, Location::Elsewhere).await.map(drop)
}

/// What a node returned on its way into the new timeline.
#[derive(Default)]
struct Sightings {
    last_old_value: Option<Instant>,
    /// Its first 503, or else its first new value.
    fenced: Option<Instant>,
}

/// Reads the marker from the local state of each node in a location, until all return the new value.
async fn watch(trial: &Trial<'_>, location: Location) -> Result<Vec<Sightings>, HarnessError> {
    let cluster = &trial.testbed.cluster;
    let watch_node = async |at: usize| {
        let (client, mut seen) = (trial.testbed.client(at)?, Sightings::default());
        poll_until(HEALTH_TIMEOUT, async || {
            let result =
                client.request(cluster.admin.read_request(MARKER, None).with_local_reads()).await;
            match &result {
                Ok(response) if response.text() == trial.label => return Ok(()),
                Ok(response) if response.status.is_success() => {
                    seen.last_old_value = Some(Instant::now());
                }
                Ok(response) if response.status == StatusCode::SERVICE_UNAVAILABLE => {
                    seen.fenced.get_or_insert_with(Instant::now);
                    // The node needs the processor to save its changes and to install a snapshot.
                    sleep(ROUND_TRIP).await;
                }
                Ok(_) | Err(_) => {}
            }
            let (name, result) = (&cluster.nodes[at].spec.name, result_summary(&result));
            Err(HarnessError(format!("{name} has not joined the new timeline: {result}")))
        })
        .await?;
        seen.fenced.get_or_insert_with(Instant::now);
        Ok(seen)
    };
    try_join_all(trial.testbed.nodes_in(location).into_iter().map(|at| Box::pin(watch_node(at))))
        .await
}
