//! Damages the files of one running member at a time under load. No wrong value may be served, no acknowledged write may
//! be lost, and every backup that was created must restore. Only a member with a damaged log may need an operator.

use std::sync::Arc;
use std::time::Duration;

use conclave_server::admin::protocol::AdminStatus;
use conclave_server::membership::seed::SeedRole;
use tokio::time::{Instant, sleep};

use super::bit_rot::{Damage, data_files};
use super::report::DrillReport;
use super::steps::{DrillOptions, finish, secret_names, verify};
use crate::checker::Violation;
use crate::process::cluster::{Cluster, ClusterConfig, run_conclave};
use crate::process::command::HarnessError;
use crate::process::node::{NodeSpec, Program};
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, secrets_needed};

/// The history is checked after each slice.
const SLICE_SECONDS: u64 = 60;
const SETTLE_MAX: Duration = Duration::from_secs(90);
const AREAS: [&str; 8] =
    ["state", "state", "state", "state", "snapshots", "snapshots", "log", "segments"];

pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    // A short log, so that a repair usually needs a snapshot from a peer.
    let config = ClusterConfig { snapshot_every: 100, ..ClusterConfig::default() };
    let mut cluster = Cluster::create(options.adapt(config)).await?;
    let (clock, mut rng) = (RunClock::start(), Rng::new(options.seed).fork("damage"));
    let (rates, began) = (Rates { writes: 20, reads: 20, ..Rates::default() }, Instant::now());
    while report.trials < options.trials {
        let part = format!("d{}", report.trials);
        let secrets = secret_names(&part, secrets_needed(rates.writes, 2 * SLICE_SECONDS));
        cluster.declare_secrets(&secrets).await?;
        let load = Load::start(
            cluster.targets()?,
            Arc::clone(&cluster.admin),
            secrets,
            rates,
            clock,
            rng.fork(&part),
        );
        let end = Instant::now() + Duration::from_secs(SLICE_SECONDS);
        while report.trials < options.trials && Instant::now() < end {
            trial(&mut cluster, &mut rng, report).await?;
            report.trials += 1;
        }
        let (history, skipped) = load.stop().await;
        report.skipped += skipped;
        verify(&mut cluster, &history, report).await?;
    }
    report.fault_seconds = began.elapsed().as_secs();
    if !report.work.contains_key("repairs") {
        report.add_inconclusive("no damage needed a repair".to_owned());
    }
    finish(cluster, options, report);
    Ok(())
}

async fn trial(
    cluster: &mut Cluster,
    rng: &mut Rng,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let (victim, area, what) = loop {
        let (victim, area) = (rng.index(cluster.nodes.len()), AREAS[rng.index(AREAS.len())]);
        let spec = &cluster.nodes[victim].spec;
        let damage = Damage::ALL[rng.index(Damage::ALL.len())];
        // The node may replace the file meanwhile.
        if (area != "log" || spec.role == SeedRole::Voter)
            && let Ok(files) = data_files(&spec.data().join(area))
            && let Some(Ok(what)) = rng.pick(&files).map(|file| damage.apply(file, rng))
        {
            break (victim, area, what);
        }
    };
    let spec = cluster.nodes[victim].spec.clone();
    let log_start = std::fs::read(spec.log())?.len();
    if rng.chance(250) {
        back_up_and_restore(&spec, &what, report).await?;
    } else {
        sleep(Duration::from_millis(rng.below(1000))).await;
    }
    // A start verifies all data, which a running node would do only after a day. It may also interrupt a repair.
    let node = &mut cluster.nodes[victim];
    if node.has_ended().is_some() {
        node.reap().await?;
    } else if rng.chance(500) {
        node.kill().await?;
    } else {
        node.stop().await?;
    }
    let restarted_at = std::fs::read(spec.log())?.len();
    node.start()?;
    let has_stopped = wait_until_verified_or_stopped(cluster, victim, restarted_at).await?;
    let log = log_since(&spec, log_start)?;
    let outcome = if has_stopped {
        if area != "log" || !log.contains("cluster seed --replace") {
            let detail = format!("{what}: {}", log.lines().last().unwrap_or_default());
            report.add_violations([Violation { invariant: "a damaged state is repaired", detail }]);
        }
        cluster.nodes[victim].reap().await?;
        let voters = cluster.nodes.iter().filter(|node| node.spec.role == SeedRole::Voter).count();
        cluster.rebuild(victim).await?;
        let all_vote =
            |status: &AdminStatus| status.members.iter().filter(|one| one.votes).count() == voters;
        cluster
            .wait_for("the new member to vote", |statuses| {
                statuses.iter().all(|status| status.as_ref().is_some_and(all_vote))
            })
            .await?;
        "damaged logs that stopped their member"
    } else if log.contains("storage.repaired") {
        "repairs"
    } else {
        "faults that needed no restart"
    };
    *report.work.entry(outcome).or_default() += 1;
    eprintln!("damage {}: {what}: {outcome}", report.trials + 1);
    cluster.wait_healthy_under_load().await
}

async fn wait_until_verified_or_stopped(
    cluster: &mut Cluster,
    victim: usize,
    log_start: usize,
) -> Result<bool, HarnessError> {
    let deadline = Instant::now() + SETTLE_MAX;
    while Instant::now() < deadline {
        let node = &mut cluster.nodes[victim];
        if node.has_ended().is_some() {
            return Ok(true);
        }
        let log = log_since(&node.spec, log_start)?;
        if log.rfind("storage.verified") > log.rfind("storage.damaged") {
            return Ok(false);
        }
        sleep(Duration::from_millis(100)).await;
    }
    Err(HarnessError(format!(
        "{} has neither verified its data nor stopped",
        cluster.nodes[victim].spec.name
    )))
}

async fn back_up_and_restore(
    spec: &NodeSpec,
    what: &str,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let (program, file) = (Program::this()?, spec.folder.with_extension("backup"));
    let (config, path) = (spec.config(), file.to_string_lossy());
    let config = config.to_string_lossy();
    if run_conclave(spec, &program, &["backup", "create", "--config", &config, "--out", &path])
        .await
        .is_err()
    {
        *report.work.entry("backups that a damaged member refused").or_default() += 1;
        return Ok(());
    }
    match run_conclave(spec, &program, &["backup", "rehearse", "--config", &config, &path]).await {
        Ok(_) => *report.work.entry("restored backups").or_default() += 1,
        Err(HarnessError(error)) => {
            report.add_violations([Violation {
                invariant: "a backup restores",
                detail: format!("{what}: {error}"),
            }]);
        }
    }
    Ok(std::fs::remove_file(&file)?)
}

fn log_since(spec: &NodeSpec, start: usize) -> Result<String, HarnessError> {
    Ok(String::from_utf8_lossy(std::fs::read(spec.log())?.get(start..).unwrap_or_default())
        .into_owned())
}
