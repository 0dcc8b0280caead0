//! A rolling upgrade under load. Each node is drained, removed from HAProxy, stopped, and started with the new
//! program; followers first, the leader last. Before that, all nodes are upgraded and rolled back while the feature
//! level is held.
//!
//! Clients connect through HAProxy and retry: no request may fail after retries. While voters are upgraded, no login
//! or read on the follower may fail. The feature level must not rise before all nodes support it, and in the end all
//! nodes must have the same state.
//!
//! While the voters have different versions, each version leads in turn. Everything that was written before and during
//! the upgrade must be readable on every node, and the audit chain of the old version must be unchanged.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::feature_level;
use conclave_operations::{Drain, TransferLeader};
use conclave_server::admin::client::send;
use conclave_server::admin::protocol::AdminStatus;
use tokio::time::{Instant, sleep};

use super::probe::{FollowerProbe, TermMonitor};
use super::report::DrillReport;
use super::results::{MixedRound, Percentiles, UpgradeResult};
use super::steps::{DrillOptions, RECOVERY_TIMEOUT, finish, secret_names, verify, write_secret};
use super::upgrade_data::{StoredData, check_audit_chain, wait_for_audit_chain};
use crate::checker::Violation;
use crate::process::balancer::Balancer;
use crate::process::cluster::{Cluster, ClusterConfig, HEALTH_TIMEOUT, run_conclave};
use crate::process::command::HarnessError;
use crate::process::node::Program;
use crate::process::poll::poll_until;
use crate::retrying_load::{
    RequestRecord, RequestStats, RetryingLoad, RetryingLoadConfig, longest_gap,
};
use crate::rng::Rng;
use crate::workload::{RunClock, secrets_needed};

/// Maximum writes per second: enough to notice any interruption, few enough to check all of them.
const MAX_WRITE_RATE: u32 = 100;
/// There are enough secrets for this many seconds of load.
const MAX_LOAD_SECONDS: u64 = 300;
/// Client connections to the load balancer.
const CONNECTIONS: usize = 16;
/// How long the feature level may take to rise once all members support it.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(15);
/// Requests of the load between two steps of the upgrade.
const REQUESTS_PER_STEP: usize = 20;
/// How often a round is tried if elections interrupt it.
const ROUND_ATTEMPTS: u32 = 5;
/// How often a condition is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Versions, feature levels and times of the upgrade.
struct RolloutResult {
    version_before: String,
    version_after: String,
    versions_after_rollback: Vec<String>,
    mixed_rounds: Vec<MixedRound>,
    nodes: usize,
    level_before: u32,
    level_after: u32,
    /// When each replacement of a node's program started and ended.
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
    let config = options.adapt(ClusterConfig::default());
    let mut cluster = Cluster::create_with(config, old.clone()).await?;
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
    let rolled = upgrade_all(&mut cluster, &balancer, &old, &clients, clock, watched, report).await;
    let (history, records) = clients.stop().await;
    watch.stop(report).await;
    match rolled {
        Ok(rolled) => {
            report.trials = u32::try_from(rolled.downtimes.len()).unwrap_or(u32::MAX);
            report_result(rolled, old.path().to_owned(), &records, report);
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
    old: &Program,
    clients: &RetryingLoad,
    clock: RunClock,
    watched: Arc<str>,
    report: &mut DrillReport,
) -> Result<RolloutResult, HarnessError> {
    let new = Program::this()?;
    let has_settled = |statuses: &[Option<AdminStatus>]| {
        statuses.iter().all(|status| status.as_ref().is_some_and(|old| old.level >= old.level_max))
    };
    cluster.wait_for("the old program to reach its feature level", has_settled).await?;
    let mut statuses = all_statuses(cluster).await?;
    let level_before = highest_level(&statuses);
    let version_before = statuses.swap_remove(0).version;
    let mut data = StoredData::default();
    data.add_through_each_voter(cluster).await?;
    wait_for_requests(clients).await?;

    let (mut turns, mut versions_after_rollback) = (Vec::new(), Vec::new());
    // An older cluster cannot store the hold.
    if level_before >= feature_level::CLUSTER_SETTINGS {
        for voter in cluster.voters() {
            run_level_command(cluster, voter, "hold").await?;
        }
        for program in [&new, old] {
            let chain = wait_for_audit_chain(&cluster.nodes[0].spec).await?;
            turns.extend(replace_all_programs(cluster, balancer, program, clients, clock).await?);
            data.add_through_each_voter(cluster).await?;
            data.check(cluster, report).await?;
            check_audit_chain(cluster, &chain, report).await?;
            check_level(cluster, level_before, "the level is held", report).await?;
        }
        versions_after_rollback
            .extend(all_statuses(cluster).await?.into_iter().map(|it| it.version));
        // A voter that was rolled back before it stored its hold still has it in a file.
        for voter in cluster.voters() {
            run_level_command(cluster, voter, "release").await?;
        }
    }

    for position in cluster.followers() {
        turns.push(replace_program(cluster, None, position, &new, clock).await?);
        wait_for_requests(clients).await?;
    }
    let probe = FollowerProbe::start(cluster, watched)?;
    let last = cluster.wait_leader(None).await?;
    let mut mixed_rounds = Vec::new();
    for position in cluster.voters().into_iter().filter(|position| *position != last) {
        turns.push(replace_program(cluster, Some(balancer), position, &new, clock).await?);
        for leader in [position, last] {
            mixed_rounds.push(run_mixed_round(cluster, leader, clients, &mut data).await?);
        }
        data.check(cluster, report).await?;
        check_level(cluster, level_before, "nothing new before all know it", report).await?;
    }
    let old_chain = wait_for_audit_chain(&cluster.nodes[last].spec).await?;
    turns.push(replace_program(cluster, Some(balancer), last, &new, clock).await?);
    probe.report("", report).await;
    let level_after = wait_for_level(cluster).await;
    if level_after < feature_level::NEWEST {
        let detail = format!("{level_after} of {} after {LEVEL_TIMEOUT:?}", feature_level::NEWEST);
        report.add_violations([Violation { invariant: "the level rises", detail }]);
    }
    data.add_through_each_voter(cluster).await?;
    wait_for_requests(clients).await?;
    data.check(cluster, report).await?;
    check_audit_chain(cluster, &old_chain, report).await?;
    let version_after = all_statuses(cluster).await?.swap_remove(last).version;
    Ok(RolloutResult {
        version_before,
        version_after,
        versions_after_rollback,
        mixed_rounds,
        nodes: cluster.nodes.len(),
        level_before,
        level_after,
        downtimes: turns,
    })
}

/// Runs `cluster feature-level` with the new program on a voter, which has the old one.
async fn run_level_command(
    cluster: &Cluster,
    voter: usize,
    command: &str,
) -> Result<(), HarnessError> {
    cluster.wait_leader(None).await?;
    let node = &cluster.nodes[voter].spec;
    let config = node.config();
    let arguments = ["cluster", "feature-level", command, "--config", &config.to_string_lossy()];
    run_conclave(node, &Program::this()?, &arguments).await.map(drop)
}

async fn check_level(
    cluster: &Cluster,
    expected: u32,
    invariant: &'static str,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let reached = highest_level(&all_statuses(cluster).await?);
    let detail = format!("the feature level has risen from {expected} to {reached}");
    report.add_violations((reached > expected).then_some(Violation { invariant, detail }));
    Ok(())
}

/// Restarts the followers, the standbys and then the leader with a program.
async fn replace_all_programs(
    cluster: &mut Cluster,
    balancer: &Balancer,
    program: &Program,
    clients: &RetryingLoad,
    clock: RunClock,
) -> Result<Vec<(u64, u64)>, HarnessError> {
    let (leader, mut voters) = (cluster.wait_leader(None).await?, cluster.voters());
    voters.sort_by_key(|position| *position == leader);
    let followers = cluster.followers().into_iter().map(|position| (position, None));
    let mut turns = Vec::new();
    for (position, balancer) in followers.chain(voters.into_iter().map(|at| (at, Some(balancer)))) {
        turns.push(replace_program(cluster, balancer, position, program, clock).await?);
        wait_for_requests(clients).await?;
    }
    Ok(turns)
}

/// Restarts one node with a program. Returns the start and end time.
async fn replace_program(
    cluster: &mut Cluster,
    balancer: Option<&Balancer>,
    position: usize,
    program: &Program,
    clock: RunClock,
) -> Result<(u64, u64), HarnessError> {
    let began = clock.now();
    let (data, name) =
        (cluster.nodes[position].spec.data(), cluster.nodes[position].spec.name.clone());
    match (send(&data, &Drain { undo: false }).await, balancer) {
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
    cluster.nodes[position].set_program(program.clone());
    cluster.nodes[position].start()?;
    wait_started(cluster, position).await?;
    cluster.wait_healthy_under_load().await?;
    if let Some(balancer) = balancer {
        balancer.wait_up(cluster.voters().len(), HEALTH_TIMEOUT).await?;
    }
    let ended = clock.now();
    eprintln!("upgrade: {name} took {} ms", (ended - began) / 1_000_000);
    Ok((began, ended))
}

/// A node that cannot read its data directory exits, and its log says why.
async fn wait_started(cluster: &mut Cluster, position: usize) -> Result<(), HarnessError> {
    let start = Instant::now();
    while cluster.statuses().await[position].is_none() && start.elapsed() < HEALTH_TIMEOUT {
        let node = &mut cluster.nodes[position];
        if let Some(exit) = node.has_ended() {
            let log = std::fs::read_to_string(node.spec.log())?;
            let (name, reason) = (&node.spec.name, log.lines().last().unwrap_or_default());
            return Err(HarnessError(format!("{name} ended after its restart ({exit}): {reason}")));
        }
        sleep(cluster.poll_interval).await;
    }
    Ok(())
}

/// Lets one voter lead, and adds data through every voter within its term.
async fn run_mixed_round(
    cluster: &Cluster,
    leader: usize,
    clients: &RetryingLoad,
    data: &mut StoredData,
) -> Result<MixedRound, HarnessError> {
    for _ in 0..ROUND_ATTEMPTS {
        let term_before = all_statuses(cluster).await?[leader].term;
        let term = transfer_leadership(cluster, leader).await?;
        data.add_through_each_voter(cluster).await?;
        wait_for_requests(clients).await?;
        let statuses = all_statuses(cluster).await?;
        if statuses[leader].term == term {
            let version = |position: usize| statuses[position].version.clone();
            let written_through = cluster.voters().into_iter().map(version).collect();
            let elections = term - term_before;
            return Ok(MixedRound { leader: version(leader), elections, written_through });
        }
    }
    let name = &cluster.nodes[leader].spec.name;
    Err(HarnessError(format!("{name} lost its leadership {ROUND_ATTEMPTS} times")))
}

/// Returns the term in which the node leads.
async fn transfer_leadership(cluster: &Cluster, to: usize) -> Result<u64, HarnessError> {
    let name = &cluster.nodes[to].spec.name;
    poll_until(HEALTH_TIMEOUT, async || {
        let leader = cluster.wait_leader(None).await?;
        if leader != to {
            let request = TransferLeader { to: Some(name.clone()) };
            send(&cluster.nodes[leader].spec.data(), &request).await?;
        }
        cluster.wait_healthy_under_load().await?;
        let status = all_statuses(cluster).await?.swap_remove(to);
        let term = (status.part == "leader").then_some(status.term);
        term.ok_or_else(|| HarnessError(format!("{name} does not lead")))
    })
    .await
}

async fn wait_for_requests(clients: &RetryingLoad) -> Result<(), HarnessError> {
    let goal = clients.completed_count() + REQUESTS_PER_STEP;
    let is_reached = clients.wait_completed(goal, HEALTH_TIMEOUT).await;
    is_reached.then_some(()).ok_or_else(|| HarnessError::new("the load makes no progress"))
}

async fn all_statuses(cluster: &Cluster) -> Result<Vec<AdminStatus>, HarnessError> {
    let all_respond = |statuses: &[Option<AdminStatus>]| statuses.iter().all(Option::is_some);
    Ok(cluster.wait_for("all nodes to respond", all_respond).await?.into_iter().flatten().collect())
}

fn highest_level(statuses: &[AdminStatus]) -> u32 {
    statuses.iter().map(|status| status.level).max().unwrap_or(0)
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
    rolled: RolloutResult,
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
        version_before: rolled.version_before,
        version_after: rolled.version_after,
        versions_after_rollback: rolled.versions_after_rollback,
        mixed_rounds: rolled.mixed_rounds,
        nodes: rolled.nodes,
        level_before: rolled.level_before,
        level_after: rolled.level_after,
        gap_ms: Percentiles::from_nanos(gaps.collect()),
        requests: tried.requests,
        failed_without_retry: tried.failed_first_try,
        failed_after_retry: tried.failed,
        failures: tried.common_failures(),
    });
}
