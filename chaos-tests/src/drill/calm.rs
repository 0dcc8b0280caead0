//! A load without faults: there must be no election and no write with an unknown outcome. On a shared machine, either
//! is allowed only next to a measured stall.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::background::BackgroundLoad;
use super::cpu_times::CpuTimes;
use super::probe::TermMonitor;
use super::report::DrillReport;
use super::stalls::StallMonitor;
use super::steps::{DrillOptions, finish, secret_names, verify};
use crate::checker::Violation;
use crate::history::{Call, Outcome};
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::rng::Rng;
use crate::workload::{Load, Rates, RunClock, secrets_needed};

/// How often new secrets are declared, in seconds.
const SLICE_SECONDS: u64 = 20;

/// Runs the drill.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster = Cluster::create(options.adapt(ClusterConfig::default())).await?;
    let clock = RunClock::start();
    let _busy = options.busy.then(CpuLoad::start);
    let processors = CpuTimes::now();
    let watch = TermMonitor::start(&mut cluster).await?;
    let stalls =
        options.shared_machine.then(|| StallMonitor::start(&cluster, clock)).transpose()?;
    let mut unknown_writes = Vec::new();
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let rates = Rates { writes: 40, reads: 40, ..Rates::default() };
    for slice in 0_u64.. {
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        let secrets =
            secret_names(&format!("c{slice}"), secrets_needed(rates.writes, SLICE_SECONDS));
        cluster.declare_secrets(&secrets).await?;
        let (targets, login) = (cluster.targets()?, Arc::clone(&cluster.admin));
        let rng = Rng::new(options.seed).fork(&format!("slice {slice}"));
        let background = BackgroundLoad::start(&cluster, options, report).await?;
        let load = Load::start(targets, login, secrets, rates, clock, rng);
        sleep(left.min(Duration::from_secs(SLICE_SECONDS))).await;
        if let Some(background) = background {
            background.stop(report);
        }
        let (history, skipped) = load.stop().await;
        report.skipped += skipped;
        let writes = history.operations().iter().filter(|one| matches!(one.call, Call::Write(_)));
        unknown_writes
            .extend(writes.filter(|one| one.outcome == Outcome::Unknown).map(|one| one.invoked));
        verify(&mut cluster, &history, report).await?;
        report.trials += 1;
    }
    let elections = watch.stop(report).await;
    let stalls = stalls.map(StallMonitor::stop).transpose()?.unwrap_or_default();
    report.stalls = stalls.count();
    let explained =
        elections.iter().filter(|noticed| stalls.explain(clock.at(**noticed), Duration::ZERO));
    report.elections_after_stalls = explained.count() as u64;
    unknown_writes.retain(|sent| !stalls.explain(*sent, rates.deadline));
    report.processors_busy =
        processors.and_then(|earlier| CpuTimes::now().map(|later| later.busy_since(earlier)));
    let unexplained = report.elections - report.elections_after_stalls;
    if unexplained > 0 {
        let detail = format!("{unexplained} elections without a fault");
        report.add_violations([Violation { invariant: "no false election", detail }]);
    }
    if !unknown_writes.is_empty() {
        let detail = format!("{} writes have an unknown outcome", unknown_writes.len());
        report.add_violations([Violation { invariant: "I11 liveness", detail }]);
    }
    finish(cluster, options, report);
    Ok(())
}

/// Threads that keep every core busy until dropped.
struct CpuLoad {
    stop: Arc<AtomicBool>,
}

impl CpuLoad {
    fn start() -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let cores = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
        for _ in 0..cores {
            let stop = Arc::clone(&stop);
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self { stop }
    }
}

impl Drop for CpuLoad {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}
