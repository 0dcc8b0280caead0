//! No faults: measures how fast the follower applies revocations.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::policy_changes::PolicyChanges;
use super::report::DrillReport;
use super::results::Percentiles;
use super::steps::{DrillOptions, finish, secret_names, verify};
use crate::checker::Violation;
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, secrets_needed};

/// Limit for the p99 of the time until a connected follower applies a revocation.
const MAX_REVOCATION_LAG_MS: f64 = 500.0;

/// Runs the drill. Each revocation is a trial.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster = Cluster::create(options.adapt(ClusterConfig::default())).await?;
    let clock = RunClock::start();
    let rates = Rates { writes: 40, reads: 40, ..Rates::default() };
    let end = Instant::now() + Duration::from_secs(u64::from(options.trials).max(20) * 3);
    let secrets =
        secret_names("r", secrets_needed(rates.writes, u64::from(options.trials).max(20) * 3));
    cluster.declare_secrets(&secrets).await?;
    let rng = Rng::new(options.seed);
    let (targets, login) = (cluster.targets()?, Arc::clone(&cluster.admin));
    let load = Load::start(targets, login, secrets, rates, clock, rng.fork("load"));
    let turnover = PolicyChanges::start(&cluster, true, rng.fork("turnover")).await?;
    while turnover.revocations() < u64::from(options.trials) && Instant::now() < end {
        sleep(Duration::from_millis(50)).await;
    }
    let lags = report.add_policy_changes(turnover.stop().await);
    report.trials = u32::try_from(lags.len()).unwrap_or(u32::MAX);
    report.revocation_on_follower_ms = Percentiles::from_nanos(lags);
    let (history, skipped) = load.stop().await;
    report.skipped += skipped;
    verify(&mut cluster, &history, report).await?;
    match report.revocation_on_follower_ms {
        Some(lag) if lag.p99 > MAX_REVOCATION_LAG_MS && !options.shared_machine => {
            let detail =
                format!("p99 is {:.0} ms, the limit is {MAX_REVOCATION_LAG_MS} ms", lag.p99);
            report.add_violations([Violation { invariant: "revocation on a follower", detail }]);
        }
        Some(_) if report.trials >= options.trials => {}
        Some(_) | None => {
            let found = report.trials;
            report.add_inconclusive(format!("only {found} of {} revocations", options.trials));
        }
    }
    finish(cluster, options, report);
    Ok(())
}
