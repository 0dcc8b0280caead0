//! Runs trial after trial of one fault, under a recorded load.
//!
//! A trial: wait until healthy → declare secrets → start the load → inject the fault → wait for
//! recovery → end the fault → wait until healthy → read all versions on all nodes → run the checkers.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::background::BackgroundLoad;
use super::fault::{Fault, FaultInjector};
use super::logins::{self, MixedLogins};
use super::policy_changes::PolicyChanges;
use super::probe::{FollowerProbe, TermMonitor};
use super::report::DrillReport;
use super::results::Percentiles;
use super::steps::{
    DrillOptions, RECOVERY_TIMEOUT, WRITES_MIN, finish, secret_names, verify, write_secret,
};
use crate::checker::Violation;
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, first_acknowledged_after, secrets_needed};

/// A trial has enough secrets for this many seconds of load.
const TRIAL_SECONDS_MAX: u64 = 30;
/// Each trial hashes the whole state, so a new cluster takes over after this many.
const TRIALS_PER_CLUSTER: u32 = 50;
/// The same with a background load.
const TRIALS_PER_LOADED_CLUSTER: u32 = 10;

/// Runs the drill.
pub(super) async fn run(
    fault: Fault,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let most = if options.load.is_some() { TRIALS_PER_LOADED_CLUSTER } else { TRIALS_PER_CLUSTER };
    let mut recoveries = Vec::new();
    while report.trials < options.trials {
        let end = options.trials.min(report.trials + most);
        recoveries.extend(run_cluster(fault, report.trials..end, options, report).await?);
        report.recovery_ms = Percentiles::from_nanos(recoveries.clone());
        if report.trials < end {
            break;
        }
    }
    Ok(())
}

/// Runs these trials on a new cluster. Returns their recovery times in nanoseconds.
async fn run_cluster(
    fault: Fault,
    trials: Range<u32>,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<Vec<u64>, HarnessError> {
    let config =
        ClusterConfig { environment: fault.environment(), ..logins::cluster_config(options) };
    let mut cluster = Cluster::create(options.adapt(config)).await?;
    let mixed = logins::set_up(options, &mut cluster).await?;
    let clock = RunClock::start();
    let watch = TermMonitor::start(&mut cluster).await?;
    let mut recoveries = Vec::new();
    for number in trials {
        match run_trial((&mut cluster, mixed.as_ref()), fault, number, clock, options, report).await
        {
            Ok(recovery) => recoveries.extend(recovery),
            Err(error) => {
                report.add_inconclusive(format!("trial {number}: {error}"));
                break;
            }
        }
        report.trials += 1;
        eprintln!(
            "{} {}/{}: recovered in {} ms",
            report.drill,
            number + 1,
            options.trials,
            recoveries.last().map_or(0, |time| time / 1_000_000)
        );
    }
    watch.stop(report).await;
    drop(mixed);
    finish(cluster, options, report);
    Ok(recoveries)
}

/// One fault and the recovery from it. Returns the recovery time in nanoseconds.
async fn run_trial(
    (cluster, mixed): (&mut Cluster, Option<&MixedLogins>),
    fault: Fault,
    number: u32,
    clock: RunClock,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<Option<u64>, HarnessError> {
    let mut rng = Rng::new(options.seed).fork(&format!("trial {number}"));
    cluster.wait_healthy().await?;
    // Every write is read back from every node, so a busy machine, where a trial takes longer, gets fewer of them.
    let rates = if options.shared_machine {
        Rates { writes: 40, reads: 40, ..Rates::default() }
    } else {
        Rates::default()
    };
    let secrets =
        secret_names(&format!("t{number}"), secrets_needed(rates.writes, TRIAL_SECONDS_MAX));
    cluster.declare_secrets(&secrets).await?;
    let identities = logins::identities(mixed, cluster, &secrets).await?;
    let watched = Arc::clone(&secrets[secrets.len() - 1]);
    write_secret(cluster, &watched, "always there").await?;

    let background = BackgroundLoad::start(cluster, options, report).await?;
    let targets = cluster.targets()?;
    let clients: Vec<_> = targets.iter().map(|target| (&*target.client, Duration::ZERO)).collect();
    let logins = mixed.map(|mixed| mixed.start(&clients, clock, rng.fork("logins")));
    let loaded = secrets[..secrets.len() - 1].to_vec();
    let load = Load::start(targets.clone(), identities, loaded, rates, clock, rng.fork("load"));
    let turnover = PolicyChanges::start(cluster, false, rng.fork("turnover")).await?;
    sleep(Duration::from_millis(rng.between(700, 1500))).await;
    if !load.wait_acknowledged(WRITES_MIN, RECOVERY_TIMEOUT).await {
        report.add_inconclusive(format!(
            "trial {number}: hardly any write succeeded before the fault"
        ));
    }

    let mut scene = FaultInjector { cluster, load: &load, clock, rng: rng.fork("fault") };
    let follower = scene.cluster.follower();
    let probe = match follower {
        Some(follower) => Some((follower, FollowerProbe::start(scene.cluster, watched)?)),
        None => None,
    };
    let injected = scene.inject(fault).await?;
    let (began, at) = (injected.started_at, injected.active_since);
    // Do not expect responses of a follower that was itself affected.
    let spared = probe.as_ref().is_some_and(|(follower, _)| !injected.affected.contains(follower));
    let effect = scene.heal(injected, RECOVERY_TIMEOUT).await;
    let recovered = load.wait_write_after(at, RECOVERY_TIMEOUT).await;
    if let Some((_, probe)) = probe {
        if spared {
            probe.report(&format!("trial {number}: "), report).await;
        } else {
            probe.stop().await;
        }
    }
    let effect = effect?;
    report.old_leader_probes += effect.probes;
    for doubt in effect.problems {
        report.add_inconclusive(format!("trial {number}: {doubt}"));
    }
    if !recovered {
        let detail =
            format!("trial {number}: no write within {RECOVERY_TIMEOUT:?} after the fault");
        report.add_violations([Violation { invariant: "I11 liveness", detail }]);
    }
    sleep(Duration::from_millis(rng.between(200, 600))).await;
    report.add_policy_changes(turnover.stop().await);
    if let Some(logins) = logins {
        // Before the fault all nodes must respond; after it only an unaffected follower must.
        let follower = follower.filter(|_| spared).map(|position| cluster.nodes[position].id);
        let owed = |node: u64, ended: u64| ended < began || Some(node) == follower;
        logins.stop().await.report(&format!("trial {number}"), owed, report);
    }
    if let Some(background) = background {
        background.stop(report);
    }
    let (history, skipped) = load.stop().await;
    report.skipped += skipped;
    let recovery = first_acknowledged_after(&history, at).map(|back| back.saturating_sub(began));
    verify(cluster, &history, report).await?;
    Ok(recovery)
}
