//! Copies a follower's files, and runs `keys rotate-all` under load while another follower is down and the leader
//! is killed. Everything created from the copy must work before the rotation, and nothing after it.

use std::time::Duration;

use tokio::time::timeout;

use super::probe::TermMonitor;
use super::report::DrillReport;
use super::steps::{
    DrillOptions, RECOVERY_TIMEOUT, WRITES_MIN, finish, secret_names, verify, write_secret,
};
use super::stolen_copy::{Attempt, StolenCopy};
use crate::checker::Violation;
use crate::process::cluster::{Cluster, ClusterConfig, run_conclave};
use crate::process::command::HarnessError;
use crate::process::node::Program;
use crate::process::poll::poll_until;
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, secrets_needed};

/// Positions of the two followers.
const ABSENT: usize = 3;
const STOLEN: usize = 4;
const REQUESTS_PER_SECOND: u32 = 30;
const ROTATION_TIMEOUT: Duration = Duration::from_mins(2);

/// Runs the drill, which has one trial.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster =
        Cluster::create(options.adapt(ClusterConfig { followers: 2, ..ClusterConfig::default() }))
            .await?;
    if let Err(error) = run_trial(&mut cluster, options, report).await {
        report.add_inconclusive(error.to_string());
    }
    finish(cluster, options, report);
    Ok(())
}

async fn run_trial(
    cluster: &mut Cluster,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut secrets =
        secret_names("theft", secrets_needed(REQUESTS_PER_SECOND, 2 * ROTATION_TIMEOUT.as_secs()));
    cluster.declare_secrets(&secrets).await?;
    write_secret(cluster, &secrets.remove(0), "written before the theft").await?;
    cluster.nodes[STOLEN].stop().await?;
    let stolen = cluster.nodes[STOLEN].spec.clone();
    let copy = StolenCopy::take(&stolen).await?;
    let mut before = copy.try_keys(&stolen)?;
    cluster.remove_node(STOLEN);
    before.extend(try_credentials(cluster, &copy).await?);
    if let Some((what, _)) = before.iter().find(|(_, worked)| !worked) {
        return Err(HarnessError(format!("{what}: the copy did not work before the rotation")));
    }

    let terms = TermMonitor::start(cluster).await?;
    let rates =
        Rates { writes: REQUESTS_PER_SECOND, reads: REQUESTS_PER_SECOND, ..Rates::default() };
    let (clock, rng) = (RunClock::start(), Rng::new(options.seed));
    let load = Load::start(cluster.targets()?, cluster.admin.clone(), secrets, rates, clock, rng);
    let rotated = rotate(cluster, &stolen.name, &load, clock).await;
    let (history, skipped) = load.stop().await;
    terms.stop(report).await;
    report.skipped += skipped;
    rotated?;

    let mut after = try_credentials(cluster, &copy).await?;
    verify(cluster, &history, report).await?;
    for position in 0..cluster.nodes.len() {
        let failure = operate(cluster, position, &["audit", "verify"]).await.err();
        report.add_violations(failure.map(|error| Violation {
            invariant: "theft: the audit trail verifies",
            detail: error.0,
        }));
    }
    for node in &mut cluster.nodes {
        node.stop().await?;
        after.extend(copy.try_keys(&node.spec)?);
    }
    for (what, worked) in after {
        *report.refused_after_theft.entry(what).or_default() += u64::from(!worked);
        report.add_violations(worked.then(|| Violation {
            invariant: "theft: the copy no longer works",
            detail: what.to_owned(),
        }));
    }
    report.trials += 1;
    Ok(())
}

/// The clients keep their API key and their trusted root, and log in again once.
async fn rotate(
    cluster: &mut Cluster,
    stolen: &str,
    load: &Load,
    clock: RunClock,
) -> Result<(), HarnessError> {
    let next_write = async || {
        let is_written = load.wait_write_after(clock.now(), RECOVERY_TIMEOUT).await;
        is_written.then_some(()).ok_or_else(|| HarnessError::new("no write was acknowledged"))
    };
    next_write().await?;
    cluster.nodes[ABSENT].kill().await?;
    operate(cluster, 0, &["keys", "rotate-all", "--remove", stolen, "--yes", "--no-wait"]).await?;
    cluster.log_in().await?;
    next_write().await?;
    let leader = cluster.wait_leader(None).await?;
    cluster.nodes[leader].kill().await?;
    let successor = cluster.wait_leader(Some(leader)).await?;
    if operate(cluster, successor, &["keys", "status"]).await?.contains("completed at") {
        return Err(HarnessError::new("the rotation completed while two members were down"));
    }
    next_write().await?;
    cluster.nodes[leader].start()?;
    cluster.nodes[ABSENT].start()?;
    operate(cluster, successor, &["keys", "status", "--wait"]).await?;
    if !load.wait_acknowledged(WRITES_MIN, RECOVERY_TIMEOUT).await {
        return Err(HarnessError::new("hardly any write was acknowledged"));
    }
    next_write().await
}

async fn try_credentials(
    cluster: &Cluster,
    copy: &StolenCopy,
) -> Result<Vec<Attempt>, HarnessError> {
    let mut attempts = Vec::new();
    for (position, node) in cluster.nodes.iter().enumerate() {
        let roots = operate(cluster, position, &["cluster", "cert", "export-ca"]).await?;
        let client = cluster.client_trusting(position, &roots)?;
        let attempt = async || copy.try_credentials(&node.spec, &client, &roots).await;
        attempts.extend(poll_until(RECOVERY_TIMEOUT, attempt).await?);
        // Later requests must pass a new handshake with the root from before the rotation.
        cluster.client(position)?.close_idle();
    }
    Ok(attempts)
}

async fn operate(
    cluster: &Cluster,
    position: usize,
    args: &[&str],
) -> Result<String, HarnessError> {
    let spec = &cluster.nodes[position].spec;
    let config = format!("--config={}", spec.config().display());
    let args = [args, &[config.as_str()]].concat();
    let output = timeout(ROTATION_TIMEOUT, run_conclave(spec, &Program::this()?, &args)).await;
    output.map_err(|_| HarnessError(format!("conclave {} timed out", args.join(" "))))?
}
