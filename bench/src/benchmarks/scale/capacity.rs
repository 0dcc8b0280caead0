//! Fills one node with secrets, then measures its memory, reads with and without snapshots, and a restart.

use std::path::Path;
use std::time::Duration;

use conclave::dev::DevCluster;
use conclave_operations::TakeSnapshot;
use conclave_server::admin::client as admin;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::fill::Filler;
use super::policies::VARIABLES;
use super::steps::{resident_bytes, scale_error};
use crate::benchmarks::fixture;
use crate::error::BenchError;
use crate::load::{self, Client, LoadPlan, LoadResult, LoopKind, OPEN_LOOP_SHARE};
use crate::metrics::calibrate::to_millis;
use crate::report::Provenance;
use crate::servers::conclave::{ApiClient, AuthHeader, program, start_node};
use crate::util::scratch::ScratchDir;
use crate::wire::{Protocol, Request};

const CLIENTS: usize = 64;
/// Secrets that each client reads in turn, from all over the store.
const READ_SECRETS: usize = 1_000;
/// Hosts for each [`VARIABLES`] secrets.
const HOSTS: usize = 10;
const VALUE: [u8; 64] = [b'v'; 64];
const WARM_UP: Duration = Duration::from_secs(2);
const MEASURED: Duration = Duration::from_secs(8);
/// Pause before each snapshot.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(2);
const RESTARTS: usize = 5;
const RESTART_MAX: Duration = Duration::from_mins(2);

/// What was measured on the full node.
#[derive(Debug, Serialize)]
pub struct CapacityReport {
    /// Where and when.
    pub provenance: Provenance,
    /// Variables, each with a value and three permissions.
    pub secrets: usize,
    /// Peak rate of reads.
    pub reads_per_s: f64,
    /// At 70 % of that.
    pub read_p99_ms: f64,
    /// The same with a snapshot every two seconds.
    pub read_p99_with_snapshots_ms: f64,
    /// Memory after all writes and reads.
    pub resident_bytes: u64,
    /// From the start of the process, after SIGKILL, to the first secret that it returns; the median of five.
    pub restart_ms: f64,
    /// The same for the earlier version, if one was given.
    pub earlier_restart_ms: Option<f64>,
    /// Memory then.
    pub resident_bytes_after_restart: u64,
}

/// Measures a node with so many secrets, rounded up to whole policies.
///
/// # Errors
/// Any error of the node.
pub async fn run(
    secrets: usize,
    server: Option<&Path>,
    earlier: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<CapacityReport, BenchError> {
    let provenance = Provenance::now();
    let (cluster, client) = start_node(earlier.or(server), scratch).await?;
    let mut node = Node { cluster, client, secrets: secrets.max(1).next_multiple_of(VARIABLES) };
    let report = async {
        node.fill(&say).await?;
        let mut earlier_restart_ms = None;
        if earlier.is_some() {
            earlier_restart_ms = Some(node.restart_ms().await?);
            node.cluster.set_program(program(server));
            node.restart().await?;
        }
        let token = node.log_in().await?;
        let reads_per_s = node.read(&token, LoopKind::Closed).await?.rate();
        let open = LoopKind::Open(reads_per_s * OPEN_LOOP_SHARE);
        let plain = node.read(&token, open).await?;
        let with_snapshots = tokio::select! {
            result = node.read(&token, open) => result?,
            error = node.take_snapshots() => return Err(error),
        };
        Ok(CapacityReport {
            provenance,
            secrets: node.secrets,
            reads_per_s,
            read_p99_ms: to_millis(plain.latencies.quantile(990)),
            read_p99_with_snapshots_ms: to_millis(with_snapshots.latencies.quantile(990)),
            resident_bytes: node.resident_bytes(),
            restart_ms: node.restart_ms().await?,
            earlier_restart_ms,
            resident_bytes_after_restart: node.resident_bytes(),
        })
    };
    let report = report.await;
    node.cluster.stop().await;
    report
}

struct Node {
    cluster: DevCluster,
    client: ApiClient,
    secrets: usize,
}

impl Node {
    async fn log_in(&self) -> Result<AuthHeader, BenchError> {
        self.client.log_in("admin", self.cluster.admin_key()).await
    }

    fn resident_bytes(&self) -> u64 {
        resident_bytes(self.cluster.pid(0).as_slice())
    }

    fn path(&self, secret: usize) -> String {
        let (policy, variable) = (secret / VARIABLES, secret % VARIABLES);
        format!("/secrets/{}/variable/app{policy}%2Fv{variable}", self.client.account())
    }

    fn request(&self, method: &str, secret: usize, token: &AuthHeader, body: &[u8]) -> Request {
        let name = &self.client.endpoint().name;
        Request::http1(method, name, &self.path(secret), &[token.header()], body)
    }

    async fn fill(&self, say: impl Fn(String)) -> Result<(), BenchError> {
        let began = Instant::now();
        let mut filler = Filler::connect(self.client.endpoint()).await?;
        for first in (0..self.secrets).step_by(VARIABLES) {
            let (token, end) = (self.log_in().await?, first + VARIABLES);
            let policy =
                fixture::app_policy(&format!("app{}", first / VARIABLES), VARIABLES, HOSTS);
            self.client.load_policy(&token, &policy).await?;
            filler.write(first..end, |secret| self.request("POST", secret, &token, &VALUE)).await?;
            if end.is_multiple_of(100_000) {
                say(format!("{end} secrets after {:.0} s", began.elapsed().as_secs_f64()));
            }
        }
        Ok(())
    }

    async fn read(&self, token: &AuthHeader, kind: LoopKind) -> Result<LoadResult, BenchError> {
        let client = |number: usize| Client {
            endpoint: self.client.endpoint().clone(),
            protocol: Protocol::Http1,
            requests: (number * READ_SECRETS..(number + 1) * READ_SECRETS)
                .map(|turn| self.request("GET", turn * 7919 % self.secrets, token, b""))
                .collect(),
        };
        let clients = (0..CLIENTS).map(client).collect();
        let plan =
            LoadPlan { clients, loop_kind: kind, warm_up: WARM_UP, measured: MEASURED, threads: 1 };
        let mut result = load::run(plan, async || {}).await?;
        result.first_failure.take().map_or(Ok(result), |response| Err(scale_error(response)))
    }

    /// Ends only with an error.
    async fn take_snapshots(&self) -> BenchError {
        loop {
            sleep(SNAPSHOT_PAUSE).await;
            if let Err(error) = admin::send(&self.cluster.data_dir(0), &TakeSnapshot {}).await {
                return scale_error(error);
            }
        }
    }

    /// The snapshot leaves no entries to replay.
    async fn restart_ms(&self) -> Result<f64, BenchError> {
        admin::send(&self.cluster.data_dir(0), &TakeSnapshot {}).await.map_err(scale_error)?;
        let mut times = Vec::new();
        for _ in 0..RESTARTS {
            times.push(self.restart().await?);
        }
        times.sort();
        Ok(to_millis(times[RESTARTS / 2]))
    }

    async fn restart(&self) -> Result<Duration, BenchError> {
        let token = &self.log_in().await?;
        self.cluster.kill(0).await.map_err(scale_error)?;
        let began = Instant::now();
        self.cluster.launch(0).map_err(scale_error)?;
        loop {
            match self.client.request("GET", &self.path(self.secrets - 1), token, b"").await {
                Ok(value) if value == VALUE => return Ok(began.elapsed()),
                Ok(_) => return Err(scale_error("the last secret has another value")),
                Err(error) if began.elapsed() > RESTART_MAX => return Err(error),
                Err(_) => sleep(Duration::from_millis(10)).await,
            }
        }
    }
}

impl CapacityReport {
    /// The report as text.
    pub fn text(&self) -> String {
        let comparison = self.earlier_restart_ms.map(|earlier| {
            format!(", {:.2} times the earlier {earlier:.0} ms", self.restart_ms / earlier)
        });
        format!(
            "{} secrets, {} on {}\n\
             reads    {:.0}/s; at 70 % p99 {:.2} ms, with snapshots {:.2} ms\n\
             memory   {} MiB, after a restart {} MiB\n\
             restart  {:.0} ms{}",
            self.secrets,
            self.provenance.commit,
            self.provenance.processor,
            self.reads_per_s,
            self.read_p99_ms,
            self.read_p99_with_snapshots_ms,
            self.resident_bytes >> 20,
            self.resident_bytes_after_restart >> 20,
            self.restart_ms,
            comparison.unwrap_or_default()
        )
    }
}
