//! All kinds of faults in random combinations, while secrets, revocations, large policy changes, leases and backups run
//! together. Each trial injects faults for half a minute, and then checks all members.
//!
//! - `nemesis`: the faults
//! - `large_changes`, `backups`: the workloads that no other drill has

mod backups;
mod large_changes;
mod nemesis;

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use self::backups::Backups;
use self::large_changes::LargeChanges;
use super::leases::{self, Holders};
use super::policy_changes::PolicyChanges;
use super::probe::TermMonitor;
use super::report::DrillReport;
use super::steps::{DrillOptions, finish, secret_names, verify};
use crate::checker::Violation;
use crate::process::clock;
use crate::process::cluster::{Cluster, ClusterConfig, Environment, HEALTH_TIMEOUT, run_conclave};
use crate::process::command::HarnessError;
use crate::process::network::HARNESS_NUMBER;
use crate::process::node::Program;
use crate::process::postgres_pair::PostgresPair;
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, secrets_needed};

const TRIAL_TIME: Duration = Duration::from_secs(30);
/// Each trial hashes the whole state, so a new cluster takes over after this many.
const TRIALS_PER_CLUSTER: u32 = 10;
/// Requests per second of each kind. Several runs can share two cores.
const RATE: u32 = 15;
const HOLDER_PAUSE_MAX_MS: u64 = 1_000;

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let program = options.program()?;
    while report.fault_seconds < options.seconds && report.reasons.is_empty() {
        let config = ClusterConfig {
            environment: Environment::Machines,
            api_settings: "outbound_networks = [\"10.99.0.0/16\"]\n",
            ..ClusterConfig::default()
        };
        let mut cluster = Cluster::create_with(options.adapt(config), program.clone()).await?;
        if let Err(error) = Box::pin(run_cluster(&mut cluster, &program, options, report)).await {
            report.add_inconclusive(format!("trial {}: {error}", report.trials));
        }
        finish(cluster, options, report);
    }
    Ok(())
}

async fn run_cluster(
    cluster: &mut Cluster,
    program: &Program,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for node in &mut cluster.nodes {
        node.stop().await?;
        node.set_environment(clock::install(&node.spec)?);
        node.start()?;
    }
    cluster.wait_healthy().await?;
    let database = PostgresPair::create(cluster.network()?.address(HARNESS_NUMBER)).await?;
    leases::set_up(cluster, &database).await?;
    let terms = TermMonitor::start(cluster).await?;
    for _ in 0..TRIALS_PER_CLUSTER {
        if report.fault_seconds >= options.seconds || !report.reasons.is_empty() {
            break;
        }
        Box::pin(run_trial(cluster, &database, program, options, report)).await?;
        report.trials += 1;
        eprintln!("mixed: {} of {} seconds", report.fault_seconds, options.seconds);
    }
    terms.stop(report).await;
    for node in &cluster.nodes {
        let config = node.spec.config();
        let verify = ["audit", "verify", "--config", &config.to_string_lossy()];
        let failure = run_conclave(&node.spec, program, &verify).await.err();
        report.add_violations(
            failure.map(|error| Violation { invariant: "I5 the chain is whole", detail: error.0 }),
        );
    }
    database.stop().await
}

async fn run_trial(
    cluster: &mut Cluster,
    database: &PostgresPair,
    program: &Program,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let (number, clock) = (report.trials, RunClock::start());
    let rng = Rng::new(options.seed).fork(&format!("trial {number}"));
    let secrets = secret_names(
        &format!("m{number}"),
        secrets_needed(RATE, (2 * TRIAL_TIME + HEALTH_TIMEOUT).as_secs()),
    );
    cluster.declare_secrets(&secrets).await?;
    cluster.wait_healthy().await?;
    // Frequent revocations conflict with every preparation, so most trials have few.
    let pause = Duration::from_millis(if number % 5 == 1 { 150 } else { 3_000 });
    let revocations =
        PolicyChanges::start_with_pause(cluster, false, pause, rng.fork("revocations")).await?;
    let rates = Rates { writes: RATE, reads: RATE, ..Rates::default() };
    let admin = Arc::clone(&cluster.admin);
    let load = Load::start(cluster.targets()?, admin, secrets, rates, clock, rng.fork("load"));
    let large_changes = LargeChanges::start(cluster, rng.fork("large changes"))?;
    let holders = Holders::start(cluster, database, 1, HOLDER_PAUSE_MAX_MS, &rng.fork("leases"))?;
    let backups = Backups::start(cluster, program, rng.fork("backups"));

    let (started, mut faults) = (Instant::now(), rng.fork("faults"));
    let time = TRIAL_TIME.min(Duration::from_secs(options.seconds - report.fault_seconds));
    while started.elapsed() < time {
        nemesis::strike(cluster, &mut faults, report).await?;
    }
    report.fault_seconds += started.elapsed().as_secs();

    if !load.wait_write_after(clock.now(), HEALTH_TIMEOUT).await {
        let detail = format!("trial {number}: no write within {HEALTH_TIMEOUT:?} after the faults");
        report.add_violations([Violation { invariant: "I11 liveness", detail }]);
    }
    let (history, skipped) = load.stop().await;
    report.skipped += skipped;
    report.add_policy_changes(revocations.stop().await);
    large_changes.finish(report).await?;
    cluster.log_in().await?;
    holders.finish(cluster, database, report).await;
    backups.finish(report).await?;
    nemesis::check_running(cluster, report);
    verify(cluster, &history, report).await
}
