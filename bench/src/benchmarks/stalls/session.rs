//! Prepares the cluster, and times requests while the writer runs.

use std::fs;
use std::time::Duration;

use conclave::dev::DevCluster;
use conclave_operations::Reload;
use conclave_server::admin::client as admin;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::error::stall_error;
use super::policies;
use super::report::{CaseResult, StallReport};
use super::writer::{Writer, exchange};
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::{Provenance, maximum, median};
use crate::servers::conclave::{ApiClient, AuthHeader};
use crate::wire::{Connection, Protocol, Request};

const ROUNDS: usize = 3;
/// How long the writer runs alone before each case.
const IDLE: Duration = Duration::from_secs(1);
/// Time for the audit records and flushes of the preceding setup, which are writes.
const SETTLE: Duration = Duration::from_secs(3);
/// Connections that fill the audit chain and the inventory.
const FILLING_CLIENTS: usize = 50;

pub(super) struct Session<'a> {
    cluster: &'a DevCluster,
    pub(super) leader: ApiClient,
    pub(super) admin: AuthHeader,
    /// Login and API key of the host that may get certificates.
    pub(super) signer: (String, String),
    standby: ApiClient,
    say: &'a dyn Fn(String),
    results: Vec<CaseResult>,
}

impl<'a> Session<'a> {
    pub(super) async fn start(
        cluster: &'a DevCluster,
        leader: ApiClient,
        say: &'a dyn Fn(String),
    ) -> Result<Self, BenchError> {
        let admin = leader.log_in("admin", cluster.admin_key()).await?;
        let signer = leader.load_policy(&admin, policies::BASE).await?.pop();
        let signer = signer.ok_or_else(|| stall_error("the load created no host"))?;
        let leading = cluster.leader().await.unwrap_or_default();
        let standby = ApiClient::of_node(cluster, (leading + 1) % cluster.len())?;
        Ok(Self { cluster, leader, admin, signer, standby, say, results: Vec::new() })
    }

    /// Raises `api.group_depth_max` on all nodes.
    pub(super) async fn allow_group_depth(&self, depth: usize) -> Result<(), BenchError> {
        for index in 0..self.cluster.len() {
            let data = self.cluster.data_dir(index);
            let path = data.with_file_name("conclave.toml");
            let text = fs::read_to_string(&path).map_err(BenchError::path("read", &path))?;
            let text = text.replace("[api]\n", &format!("[api]\ngroup_depth_max = {depth}\n"));
            fs::write(&path, text).map_err(BenchError::path("write", &path))?;
            // An earlier server has no such setting, and no limit either.
            if let Err(error) = admin::send(&data, &Reload {}).await {
                (self.say)(format!("api.group_depth_max was not raised: {error}"));
            }
        }
        Ok(())
    }

    /// Appends to a branch, and waits until the cluster is quiet again.
    pub(super) async fn load(&mut self, branch: &str, text: &str) -> Result<(), BenchError> {
        let path = format!("/policies/{}/policy/{branch}", self.leader.account());
        self.leader.request("POST", &path, &self.admin, text.as_bytes()).await?;
        self.settle().await
    }

    /// Sends a request so many times, and waits until the cluster is quiet again.
    pub(super) async fn repeat(
        &mut self,
        request: &Request,
        count: usize,
    ) -> Result<(), BenchError> {
        let mut connections = self.connect(FILLING_CLIENTS).await?;
        let clients = connections.iter_mut().enumerate().map(async |(first, connection)| {
            let mut request = request.clone();
            for _ in (first..count).step_by(FILLING_CLIENTS) {
                exchange(connection, &mut request).await?;
            }
            Ok::<_, BenchError>(())
        });
        try_join_all(clients).await?;
        self.settle().await
    }

    async fn settle(&mut self) -> Result<(), BenchError> {
        sleep(SETTLE).await;
        // A token is valid for eight minutes, and a slow run takes longer.
        self.admin = self.leader.log_in("admin", self.cluster.admin_key()).await?;
        Ok(())
    }

    /// Opens connections to the leader.
    pub(super) async fn connect(&self, count: usize) -> Result<Vec<Connection>, BenchError> {
        let mut connections = Vec::with_capacity(count);
        for _ in 0..count {
            let opened = Connection::open(self.leader.endpoint(), Protocol::Http1).await;
            connections.push(opened.map_err(BenchError::io("connect"))?);
        }
        Ok(connections)
    }

    /// A request of the administrator.
    pub(super) fn request(&self, method: &str, path: &str, body: &[u8]) -> Request {
        Request::http1(method, &self.leader.endpoint().name, path, &[self.admin.header()], body)
    }

    /// Measures one request of the administrator.
    pub(super) async fn measure_request(
        &mut self,
        case: String,
        (method, path, body): (&str, &str, &str),
        limit: Option<Duration>,
    ) -> Result<(), BenchError> {
        let send = async |session: &Self| {
            session.leader.request(method, path, &session.admin, body.as_bytes()).await.map(drop)
        };
        self.measure(case, limit, send).await
    }

    /// Runs the writer alone, and then during each round of `work`.
    pub(super) async fn measure(
        &mut self,
        case: String,
        limit: Option<Duration>,
        mut work: impl AsyncFnMut(&Self) -> Result<(), BenchError>,
    ) -> Result<(), BenchError> {
        let path = format!("/secrets/{}/variable/written", self.leader.account());
        let request = self.request("POST", &path, &[b'v'; 64]).stamped();
        let writer = Writer { endpoint: self.standby.endpoint().clone(), request };
        let idle = writer.alone(IDLE).await?;
        let (mut request_ms, mut write_max_ms) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            let timed = async {
                let began = Instant::now();
                work(self).await.map(|()| to_millis(began.elapsed()))
            };
            let (took, latencies) = writer.during(timed).await?;
            request_ms.push(took);
            write_max_ms.push(maximum(&latencies));
        }
        let idle = (median(idle.iter().copied()), maximum(&idle));
        let result = CaseResult::new(case, idle, request_ms, write_max_ms, limit);
        (self.say)(result.line());
        self.results.push(result);
        Ok(())
    }

    pub(super) fn into_report(self, provenance: Provenance, scale: usize) -> StallReport {
        StallReport { provenance, scale, cases: self.results }
    }
}
