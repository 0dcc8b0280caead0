//! The drill `passive-site`: compares a cluster that has a passive site with one that has no sites.
//!
//! A real passive site has its own machines. Here, it keeps its data in memory, and while latency is measured, it and
//! the links run only on otherwise idle processors. The active site's own work for it is measured in full.

use std::path::Path;
use std::time::Duration;

use http::StatusCode;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, sleep_until};

use super::testbed::{PASSIVE_VOTERS, Testbed};
use super::traffic::{MARKER, Route};
use super::trial::{Trial, expect_status};
use crate::drill::report::DrillReport;
use crate::drill::site_results::AddedLatency;
use crate::drill::steps::DrillOptions;
use crate::process::cluster::status;
use crate::process::command::{HarnessError, run_command};
use crate::process::wan::Location;
use crate::rng::Rng;

const REMOVAL: &str = "\n[cluster]\nremove_dead_after_s = 5\n";
/// Well beyond the time after which a dead member is removed.
const OUTAGE_MIN: Duration = Duration::from_secs(12);
const WRITES_PER_ROUND: u64 = 50;
const FAILOVERS_MAX: u32 = 5;
const TARGET_PERCENT: f64 = 10.0;
const BASELINE: &str = "without sites";
const UP: &str = "passive site up";
const DOWN: &str = "passive site down";

pub(in crate::drill) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let memory = TempDir::with_prefix_in("conclave-chaos-", "/dev/shm")?;
    let mut baseline = Testbed::create(3, options).await?;
    let mut testbed = Testbed::create(3, options).await?;
    let outcome =
        Box::pin(compare(&mut baseline, &mut testbed, memory.path(), options, report)).await;
    testbed.finish(outcome, options, report);
    baseline.finish(Ok(()), options, report);
    Ok(())
}

async fn compare(
    baseline: &mut Testbed,
    testbed: &mut Testbed,
    memory: &Path,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    for name in PASSIVE_VOTERS {
        std::fs::create_dir(memory.join(name))?;
        std::os::unix::fs::symlink(
            memory.join(name),
            testbed.cluster.nodes[0].spec.folder.with_file_name(name),
        )?;
    }
    testbed.add_passive_site().await?;
    let passive = testbed.nodes_in(Location::B);

    // A shared machine may never be idle.
    schedule_remote_processes(testbed, if options.shared_machine { "--other" } else { "--idle" })?;
    compare_latency(baseline, testbed, UP, options, report).await?;
    // Only for the outage, because a node that is slow to start after it has joined would count as dead.
    reconfigure(testbed, |text| text + REMOVAL).await?;
    testbed.kill(&passive).await?;
    let killed = Instant::now();
    compare_latency(baseline, testbed, DOWN, options, report).await?;
    schedule_remote_processes(testbed, "--other")?;
    sleep_until(killed + OUTAGE_MIN).await;
    reconfigure(testbed, |text| text.replace(REMOVAL, "")).await?;
    testbed.start(&passive)?;
    // A member that was removed as dead could not return.
    testbed.cluster.wait_healthy().await?;

    for _ in 0..options.trials.min(FAILOVERS_MAX) {
        fail_over(baseline, BASELINE, &[], report).await?;
        fail_over(testbed, UP, &[], report).await?;
        fail_over(testbed, DOWN, &passive, report).await?;
    }
    Ok(())
}

/// Changes the configuration of the active site.
async fn reconfigure(
    testbed: &Testbed,
    change: impl Fn(String) -> String,
) -> Result<(), HarnessError> {
    for at in testbed.nodes_in(Location::A) {
        let file = testbed.cluster.nodes[at].spec.config();
        std::fs::write(&file, change(std::fs::read_to_string(&file)?))?;
        testbed.operator(at).change(&["config", "reload"]).await?;
    }
    Ok(())
}

fn schedule_remote_processes(testbed: &Testbed, policy: &str) -> Result<(), HarnessError> {
    let nodes =
        testbed.nodes_in(Location::B).into_iter().filter_map(|at| testbed.cluster.nodes[at].pid());
    for pid in nodes.chain(testbed.wan.pids()) {
        run_command(&["chrt", policy, "--all-tasks", "--pid", "0", &pid.to_string()])?;
    }
    Ok(())
}

async fn compare_latency(
    baseline: &Testbed,
    testbed: &Testbed,
    state: &'static str,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let (mut rng, mut added) = (Rng::new(report.seed).fork(state), Vec::new());
    for round in 0..options.trials {
        let mut medians = [Duration::ZERO; 2];
        // The order alternates, so that drift affects both clusters equally.
        for turn in if round % 2 == 0 { [0, 1] } else { [1, 0] } {
            let (cluster, name) = [(baseline, BASELINE), (testbed, state)][turn];
            let (mut latencies, lag) = measure_round(cluster, &mut rng).await?;
            if name == UP && lag > WRITES_PER_ROUND && !options.shared_machine {
                report.add_inconclusive(format!(
                    "the passive site fell {lag} entries behind; use an idle machine"
                ));
            }
            report.sites.measure(&format!("write latency, {name}"), None, &latencies);
            latencies.sort_unstable();
            medians[turn] = latencies[latencies.len() / 2];
        }
        added.push((medians[1].div_duration_f64(medians[0]) - 1.0) * 100.0);
    }
    added.sort_by(f64::total_cmp);
    if let [Some(low), Some(percent), Some(high)] =
        [1, 2, 3].map(|quartile| added.get(added.len() * quartile / 4).copied())
    {
        let result =
            AddedLatency { percent, quartiles: [low, high], target_percent: TARGET_PERCENT };
        report.sites.added_latency.insert(state, result);
    }
    Ok(())
}

/// The latencies of sequential writes to the leader, and the largest lag of a member afterward.
async fn measure_round(
    testbed: &Testbed,
    rng: &mut Rng,
) -> Result<(Vec<Duration>, u64), HarnessError> {
    let leader = testbed.cluster.wait_leader(None).await?;
    let (client, request) =
        (testbed.client(leader)?, testbed.cluster.admin.write_request(MARKER, "x".repeat(256)));
    let write = async || expect_status(&client, request.clone(), &[StatusCode::CREATED]).await;
    // The first write opens the connection.
    write().await?;
    let mut latencies = Vec::new();
    for _ in 0..WRITES_PER_ROUND {
        // A fixed pause could stay in step with the heartbeats or the round trip.
        sleep(Duration::from_millis(rng.between(10, 30))).await;
        let sent = Instant::now();
        write().await?;
        latencies.push(sent.elapsed());
    }
    let members = status(testbed.cluster.nodes[leader].spec.data())
        .await
        .into_iter()
        .flat_map(|status| status.members);
    Ok((latencies, members.filter_map(|member| member.lag).max().unwrap_or(u64::MAX)))
}

/// Kills the leader while the nodes in `down` are stopped.
async fn fail_over(
    testbed: &mut Testbed,
    state: &str,
    down: &[usize],
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let steps = async |trial: &mut Trial<'_>| {
        trial.testbed.kill(down).await?;
        let leader = trial.testbed.cluster.wait_leader(None).await?;
        let standby = usize::from(leader == 0);
        trial.traffic.add_writer(Route::OldSite, trial.testbed.client(standby)?);
        sleep(Duration::from_millis(trial.rng.between(500, 1_000))).await;
        // The writer is now between two requests, so its next one measures the failover.
        trial.traffic.next_write(Route::OldSite).await?;
        let killed = Instant::now();
        trial.testbed.kill(&[leader]).await?;
        let written = trial.traffic.next_write(Route::OldSite).await?;
        trial.measure(&format!("failover, {state}"), None, written - killed);
        trial.testbed.start(&[down, &[leader]].concat())
    };
    Box::pin(Trial::run(testbed, report, state, steps)).await
}
