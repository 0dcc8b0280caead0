//! Sends concurrent requests to every route of every node, with maximal inputs among them, while the
//! nodes run under a memory limit and a recorded load writes secrets. No node may exit, hang or fail
//! internally, and the load must keep writing and lose nothing.
//!
//! - `fixture`: the data and the callers; `table`: an ordinary request for each route
//! - `maximal`: requests at and beyond the limits; `request`: a request before it gets a credential
//! - `clients`: sends them; `tally`: judges the responses; `nodes`: memory, logs and metrics of the nodes

mod clients;
mod fixture;
pub(super) mod growth;
mod maximal;
mod nodes;
mod partner;
mod request;
mod table;
mod tally;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::time::Instant;

use self::clients::Clients;
use self::fixture::Fixture;
use self::partner::{close_connections, cluster_config};
use super::probe::TermMonitor;
use super::report::DrillReport;
use super::results::RoutesResult;
use super::steps::{DrillOptions, RECOVERY_TIMEOUT, finish, secret_names, verify};
use crate::checker::Violation;
use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, secrets_needed};

const RATES: Rates = Rates { writes: 10, reads: 10, deadline: RECOVERY_TIMEOUT };
/// Clients finish their first pass however long it takes, so the load needs secrets for more time.
const OVERTIME_SECONDS: u64 = 600;

/// Runs the drill.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let partner = format!("https://{}", listener.local_addr()?);
    let mut cluster = Cluster::create(options.adapt(cluster_config(&partner))).await?;
    let outcome = tokio::select! {
        outcome = exercise(&mut cluster, &partner, options, report) => outcome,
        error = close_connections(&listener) => Err(error.into()),
    };
    report.add_violations(nodes::faults(&mut cluster));
    finish(cluster, options, report);
    outcome
}

async fn exercise(
    cluster: &mut Cluster,
    partner: &str,
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    nodes::limit_memory(cluster)?;
    let seconds = options.seconds.saturating_add(OVERTIME_SECONDS);
    let secrets = secret_names("routes", secrets_needed(RATES.writes, seconds));
    cluster.declare_secrets(&secrets).await?;
    let fixture = Fixture::create(cluster).await?;
    let ordinary = table::requests(&fixture, partner)?;
    let terms = TermMonitor::start(cluster).await?;

    let (clock, rng) = (RunClock::start(), Rng::new(options.seed));
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let clients = Clients::new(cluster, fixture, end)?;
    let admin = Arc::clone(&cluster.admin);
    let load = Load::start(cluster.targets()?, admin, secrets, RATES, clock, rng.fork("load"));
    let mut write_gap_max = Duration::ZERO;
    tokio::select! {
        () = clients.run(&ordinary, &rng) => {}
        stall = wait_for_stall(&load, clock, &mut write_gap_max) => report.add_violations([stall]),
    }
    let (history, skipped) = load.stop().await;
    report.skipped += skipped;
    report.trials += 1;
    terms.stop(report).await;

    let mut result = RoutesResult {
        write_gap_max_ms: write_gap_max.as_millis(),
        ..clients.into_tally().finish(report)
    };
    let checked = nodes::check_memory(cluster, &mut result, report);
    report.routes = Some(result);
    checked?;
    nodes::check_coverage(cluster, report).await?;
    cluster.log_in().await?;
    verify(cluster, &history, report).await
}

/// Returns only if the load has no write acknowledged for too long.
async fn wait_for_stall(load: &Load, clock: RunClock, gap_max: &mut Duration) -> Violation {
    loop {
        let start = Instant::now();
        let is_acknowledged = load.wait_write_after(clock.now(), RECOVERY_TIMEOUT).await;
        *gap_max = start.elapsed().max(*gap_max);
        if !is_acknowledged {
            let detail = format!("no write was acknowledged for {RECOVERY_TIMEOUT:?}");
            return Violation { invariant: "I11 liveness", detail };
        }
    }
}
