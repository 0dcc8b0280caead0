//! A rolling upgrade under load. Each node is drained, removed from HAProxy, stopped, and started with the new
//! program; followers first, the leader last.
//!
//! Clients connect through HAProxy and retry: no request may fail after retries. While voters are upgraded, no login
//! or read on the follower may fail. The feature level must not rise before all nodes support it, and in the end all
//! nodes must have the same state.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::feature_level;
use conclave_server::admin::client::send;
use conclave_server::admin::protocol::{AdminStatus, Request};
use tokio::time::{Instant, sleep};

use super::probe::{FollowerProbe, TermMonitor};
use super::report::DrillReport;
use super::results::{Percentiles, UpgradeResult};
use super::steps::{DrillOptions, RECOVERY_TIMEOUT, finish, secret_names, verify, write_secret};
use crate::checker::Violation;
use crate::process::balancer::Balancer;
use crate::process::cluster::{Cluster, ClusterConfig, HEALTH_TIMEOUT};
use crate::process::command::HarnessError;
use crate::process::node::Program;
use crate::retrying_load::{
    RequestRecord, RequestStats, RetryingLoad, RetryingLoadConfig, longest_gap,
};
use crate::rng::Rng;
use crate::workload::{RunClock, secrets_needed};

/// Maximum writes per second: enough to notice any interruption, few enough to check all of them.
const MAX_WRITE_RATE: u32 = 100;
/// There are enough secrets for this many seconds of load.
const MAX_LOAD_SECONDS: u64 = 180;
/// Client connections to the load balancer.
const CONNECTIONS: usize = 16;
/// How long the feature level may take to rise once all members support it.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause before the next node is upgraded.
const PAUSE_BETWEEN_NODES: Duration = Duration::from_millis(500);
/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Feature levels and times of the upgrade.
struct RolloutResult {
    level_before: u32,
    level_after: u32,
    /// When the upgrade of each node started and ended.
    downtimes: Vec<(u64, u64)>,
}

/// Runs the drill.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let old = match &options.old_binary {
        Some(path) => Program::conclave(path.clone()),
        None => Program::this()?,
    };
    let from = old.path().to_owned();
    let mut cluster = Cluster::create_with(ClusterConfig::default(), old).await?;
    let balancer = cluster.start_balancer().await?;
    let watch = TermMonitor::start(&mut cluster).await?;
    let pace = load_config(options);
    let mut secrets = secret_names("u", secrets_needed(pace.writes, MAX_LOAD_SECONDS) + 1);
    cluster.declare_secrets(&secrets).await?;
    let watched = secrets.pop().ok_or_else(|| HarnessError::new("no secret was declared"))?;
    write_secret(&cluster, &watched, "always there").await?;
    let clock = RunClock::start();
    let client = cluster.client(0)?.with_address(0, balancer.address());
    let rng = Rng::new(options.seed).fork("load");
    let clients =
        RetryingLoad::start(&client, Arc::clone(&cluster.admin), secrets, pace, clock, rng);
    let rolled = upgrade_all(&mut cluster, &balancer, &clients, clock, watched, report).await;
    let (history, records) = clients.stop().await;
    watch.stop(report).await;
    match rolled {
        Ok(rolled) => {
            report.trials = u32::try_from(rolled.downtimes.len()).unwrap_or(u32::MAX);
            report_result(&rolled, from, &records, report);
            verify(&mut cluster, &history, report).await?;
        }
        Err(error) => report.add_inconclusive(error.to_string()),
    }
    drop(balancer);
    finish(cluster, options, report);
    Ok(())
}

/// The load during operator work: half as many reads as writes.
pub(super) fn load_config(options: &DrillOptions) -> RetryingLoadConfig {
    let writes = options.rate.clamp(1, MAX_WRITE_RATE);
    RetryingLoadConfig {
        writes,
        reads: writes / 2,
        connections: CONNECTIONS,
        deadline: Duration::from_secs(5),
        retry_for: RECOVERY_TIMEOUT,
    }
}

/// Upgrades one node after the other.
async fn upgrade_all(
    cluster: &mut Cluster,
    balancer: &Balancer,
    clients: &RetryingLoad,
    clock: RunClock,
    watched: Arc<str>,
    report: &mut DrillReport,
) -> Result<RolloutResult, HarnessError> {
    let new = Program::this()?;
    sleep(PAUSE_BETWEEN_NODES).await;
    if clients.completed_count() == 0 {
        report.add_inconclusive("no request was answered before the upgrade".to_owned());
    }
    let level_before = highest_level(&cluster.statuses().await);
    let mut turns = Vec::new();
    for position in cluster.followers() {
        turns.push(upgrade_node(cluster, None, position, &new, clock).await?);
    }
    let follower = cluster.follower().ok_or_else(|| HarnessError::new("no follower"))?;
    let login = Arc::clone(&cluster.admin);
    let probe = FollowerProbe::start(&*cluster.client(follower)?, login, watched);
    let leader = cluster.wait_leader(None).await?;
    let standbys = cluster.voters().into_iter().filter(|position| *position != leader);
    let order: Vec<usize> = standbys.chain([leader]).collect();
    for (done, position) in order.iter().copied().enumerate() {
        turns.push(upgrade_node(cluster, Some(balancer), position, &new, clock).await?);
        let reached = highest_level(&cluster.statuses().await);
        if done + 1 < order.len() && reached > level_before {
            let name = &cluster.nodes[order[done + 1]].spec.name;
            let detail = format!("feature level {reached} while {name} runs the old program");
            report.add_violations([Violation {
                invariant: "nothing new before all know it",
                detail,
            }]);
        }
    }
    probe.report("", report).await;
    let level_after = wait_for_level(cluster).await;
    if level_after < feature_level::NEWEST {
        let detail = format!("{level_after} of {} after {LEVEL_TIMEOUT:?}", feature_level::NEWEST);
        report.add_violations([Violation { invariant: "the level rises", detail }]);
    }
    Ok(RolloutResult { level_before, level_after, downtimes: turns })
}

/// Upgrades one node. Returns the start and end time.
async fn upgrade_node(
    cluster: &mut Cluster,
    balancer: Option<&Balancer>,
    position: usize,
    new: &Program,
    clock: RunClock,
) -> Result<(u64, u64), HarnessError> {
    let began = clock.now();
    let (data, name) =
        (cluster.nodes[position].spec.data(), cluster.nodes[position].spec.name.clone());
    match (send(&data, &Request::Drain { undo: false }).await, balancer) {
        (Ok(_), Some(balancer)) => {
            balancer.wait_down(&name, HEALTH_TIMEOUT).await?;
            // A drained leader transfers leadership.
            cluster.wait_leader(Some(position)).await?;
        }
        (Ok(_), None) => {}
        // Older versions cannot be drained; they leave service when they are stopped.
        (Err(failure), _) => {
            eprintln!("upgrade: {name} is stopped without being drained: {failure}");
        }
    }
    cluster.nodes[position].stop().await?;
    cluster.nodes[position].set_program(new.clone());
    cluster.nodes[position].start()?;
    cluster.wait_healthy_under_load().await?;
    if let Some(balancer) = balancer {
        balancer.wait_up(cluster.voters().len(), HEALTH_TIMEOUT).await?;
    }
    let ended = clock.now();
    eprintln!("upgrade: {name} took {} ms", (ended - began) / 1_000_000);
    sleep(PAUSE_BETWEEN_NODES).await;
    Ok((began, ended))
}

fn highest_level(statuses: &[Option<AdminStatus>]) -> u32 {
    statuses.iter().flatten().map(|status| status.level).max().unwrap_or(0)
}

/// Waits until all nodes have the newest feature level. Returns the lowest level.
async fn wait_for_level(cluster: &Cluster) -> u32 {
    let start = Instant::now();
    loop {
        let statuses = cluster.statuses().await;
        let levels = statuses.iter().map(|status| status.as_ref().map_or(0, |known| known.level));
        let lowest = levels.min().unwrap_or(0);
        if lowest >= feature_level::NEWEST || start.elapsed() > LEVEL_TIMEOUT {
            return lowest;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn report_result(
    rolled: &RolloutResult,
    from: PathBuf,
    records: &[RequestRecord],
    report: &mut DrillReport,
) {
    let mut tried = RequestStats::default();
    for record in records {
        tried.add(record);
    }
    if tried.failed > 0 {
        let detail = format!("{} of {} failed after retries", tried.failed, tried.requests);
        report.add_violations([Violation { invariant: "no request fails", detail }]);
    }
    let writes: Vec<u64> = records
        .iter()
        .filter(|record| record.is_write)
        .filter_map(|record| record.succeeded_at)
        .collect();
    let gaps = rolled.downtimes.iter().filter_map(|(began, ended)| {
        longest_gap(writes.iter().copied().filter(|done| done <= ended).collect(), *began)
    });
    report.upgraded = Some(UpgradeResult {
        from,
        nodes: rolled.downtimes.len(),
        level_before: rolled.level_before,
        level_after: rolled.level_after,
        gap_ms: Percentiles::from_nanos(gaps.collect()),
        requests: tried.requests,
        failed_without_retry: tried.failed_first_try,
        failed_after_retry: tried.failed,
        failures: tried.common_failures(),
    });
}
