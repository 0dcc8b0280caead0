//! Loads one server, and relates the resources that it used to its operations.

use std::time::Duration;

use crate::error::BenchError;
use crate::load::{self, LoadPlan};
use crate::metrics::calibrate::to_millis;
use crate::metrics::histogram::Histogram;
use crate::metrics::usage::{self, MachineCpu, MachineShares, Usage};
use crate::servers::RunningServer;

/// More failures than this share make a rate meaningless.
const FAILED_SHARE_MAX: f64 = 0.001;

/// One load, measured.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Measurement {
    /// Successes per second.
    pub ops_per_s: f64,
    /// Median latency; in an open loop from the intended start.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
    /// 99.9th percentile.
    pub p999_ms: f64,
    /// The longest.
    pub max_ms: f64,
    /// Requests that failed.
    pub failed: u64,
    /// Processor time of all server processes per success, in microseconds.
    pub cpu_us_per_op: f64,
    /// The part of that used by backends of the server, such as LDAP.
    pub asked_cpu_us_per_op: Option<f64>,
    /// The generator's, on the same processors.
    pub generator_cpu_us_per_op: f64,
    /// Share of all processors that the servers used.
    pub servers_share: f64,
    /// Share of all processors that the generator used.
    pub generator_share: f64,
    /// How all processors spent the time, including other processes.
    pub machine: MachineShares,
    /// Fsyncs of all servers' logs per success, if they count them.
    pub fsyncs_per_op: Option<f64>,
    /// Bytes that all servers sent to the storage layer per success.
    pub written_bytes_per_op: f64,
}

/// Resources used by the processes and the machine.
#[derive(Default)]
struct Resources {
    servers: Usage,
    backends: Option<Usage>,
    generator: Usage,
    machine: MachineCpu,
    fsyncs: Option<f64>,
}

impl Resources {
    async fn until_now(subject: &RunningServer) -> Self {
        let fsyncs = subject.fsyncs().await;
        Self {
            servers: usage::process_tree_usage(&subject.processes),
            backends: (!subject.backends.is_empty())
                .then(|| usage::process_tree_usage(&subject.backends)),
            generator: usage::own_usage(),
            machine: MachineCpu::now(),
            fsyncs,
        }
    }

    fn add_between(&mut self, before: &Self, after: &Self) {
        self.servers += after.servers.since(before.servers);
        self.generator += after.generator.since(before.generator);
        self.machine += after.machine.since(before.machine);
        if let Some((from, to)) = before.backends.zip(after.backends) {
            *self.backends.get_or_insert_default() += to.since(from);
        }
        if let Some((from, to)) = before.fsyncs.zip(after.fsyncs) {
            *self.fsyncs.get_or_insert_default() += to - from;
        }
    }
}

/// Sums over the measured parts of one or more loads.
#[derive(Default)]
pub(crate) struct Totals {
    latencies: Histogram,
    failed: u64,
    first_failure: Option<String>,
    elapsed: Duration,
    used: Resources,
}

impl Totals {
    /// Runs a load, and adds what it measures.
    pub(crate) async fn add_load(
        &mut self,
        subject: &RunningServer,
        plan: LoadPlan,
    ) -> Result<(), BenchError> {
        let mut edges = Vec::with_capacity(2);
        let at_edges = async || edges.push(Resources::until_now(subject).await);
        let observed = load::run(plan, at_edges).await?;
        let [before, after] = edges.as_slice() else {
            return Err(BenchError::Usage("the load ended during the warm-up".to_owned()));
        };
        self.used.add_between(before, after);
        self.latencies.merge(&observed.latencies);
        self.failed += observed.failed;
        self.first_failure = self.first_failure.take().or(observed.first_failure);
        self.elapsed += observed.elapsed;
        Ok(())
    }

    /// # Errors
    /// [`BenchError::TooManyFailures`] of the server with that name.
    pub(crate) fn summary(self, name: &str) -> Result<Measurement, BenchError> {
        let Self { latencies, failed, first_failure, elapsed, used } = self;
        let sent = latencies.len() + failed;
        if failed == sent || failed as f64 > sent as f64 * FAILED_SHARE_MAX {
            let first = first_failure.unwrap_or_else(|| "no response".to_owned());
            return Err(BenchError::TooManyFailures { name: name.to_owned(), failed, sent, first });
        }
        let operations = latencies.len() as f64;
        let available = elapsed.as_secs_f64() * usage::cores() as f64;
        let cpu_us_per_op = |usage: Usage| usage.cpu.as_secs_f64() * 1e6 / operations;
        Ok(Measurement {
            ops_per_s: latencies.len() as f64 / elapsed.as_secs_f64(),
            p50_ms: to_millis(latencies.quantile(500)),
            p99_ms: to_millis(latencies.quantile(990)),
            p999_ms: to_millis(latencies.quantile(999)),
            max_ms: to_millis(latencies.max()),
            failed,
            cpu_us_per_op: cpu_us_per_op(used.servers),
            asked_cpu_us_per_op: used.backends.map(cpu_us_per_op),
            generator_cpu_us_per_op: cpu_us_per_op(used.generator),
            servers_share: used.servers.cpu.as_secs_f64() / available,
            generator_share: used.generator.cpu.as_secs_f64() / available,
            machine: used.machine.shares(),
            fsyncs_per_op: used.fsyncs.map(|fsyncs| fsyncs / operations),
            written_bytes_per_op: used.servers.written as f64 / operations,
        })
    }
}
