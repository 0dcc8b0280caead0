//! Measures the memory and the failover time of three voters, first without leases and then with many.

use std::path::Path;
use std::time::Duration;

use conclave::dev::DevCluster;
use conclave_operations::TakeSnapshot;
use conclave_server::admin::client as admin;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::preload::Preload;
use super::sizes::Sizes;
use crate::benchmarks::scale::steps::resident_bytes;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::report::maximum;
use crate::servers::conclave::{ApiClient, AuthHeader, server_error, start_cluster};
use crate::servers::postgres::Postgres;
use crate::util::scratch::ScratchDir;

const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);
/// Time for a restarted voter to connect to all others, before the next one is killed.
const REST: Duration = Duration::from_secs(2);

pub(super) async fn measure(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: &impl Fn(&str),
) -> Result<Vec<Figure>, BenchError> {
    let database = Postgres::start(scratch).await?;
    let (cluster, client) = start_cluster(server, scratch).await?;
    let figures = async {
        let admin = client.log_in("admin", cluster.admin_key()).await?;
        client.add_issuer(&admin, &database).await?;
        client.load_policy(&admin, "- !variable probe").await?;
        let mut trial = Trial { cluster: &cluster, admin, leases: 0 };
        say("failovers without leases …");
        let (times_before, memory_before) = trial.fail_over(sizes.failovers).await?;
        say("creating the leases …");
        trial.preload(sizes.leases, &database).await?;
        say("failovers with leases …");
        let (times, memory) = trial.fail_over(sizes.failovers).await?;
        let growth: Vec<_> =
            memory.iter().zip(memory_before).map(|(with, without)| with - without).collect();
        let slowest_before = maximum(&times_before).ceil();
        Ok(vec![
            Figure::median("memory added to the leader by leases (MiB)", growth.clone())
                .below(100.0),
            Figure::worst("memory added to the leader by leases, maximum (MiB)", growth),
            Figure::median("failover without leases (ms)", times_before),
            Figure::median("failover with leases (ms)", times).below(slowest_before),
        ])
    };
    let figures = figures.await;
    cluster.stop().await;
    figures
}

struct Trial<'a> {
    cluster: &'a DevCluster,
    admin: AuthHeader,
    /// How many leases must be active.
    leases: u32,
}

impl Trial<'_> {
    /// Kills the leader repeatedly. Returns the milliseconds until a write succeeded, and each leader's memory in MiB.
    async fn fail_over(&self, count: u8) -> Result<(Vec<f64>, Vec<f64>), BenchError> {
        let (mut times, mut memory) = (Vec::new(), Vec::new());
        for _ in 0..count {
            self.settle().await?;
            sleep(REST).await;
            let leader = self.settle().await?;
            memory.push(
                resident_bytes(self.cluster.pid(leader).as_slice()) as f64 / f64::from(1 << 20),
            );
            let standby = ApiClient::of_node(self.cluster, self.standbys(leader)[0])?;
            let began = Instant::now();
            self.cluster.kill(leader).await.map_err(|error| server_error(&error))?;
            standby.set_secret(&self.admin, "probe", "value").await?;
            times.push(to_millis(began.elapsed()));
            self.launch(leader)?;
        }
        Ok((times, memory))
    }

    async fn preload(&mut self, count: u32, database: &Postgres) -> Result<(), BenchError> {
        let leader = self.settle().await?;
        let status = self.cluster.status(leader).await.map_err(|error| server_error(&error))?;
        let preload = Preload::new(status.cluster_id, self.cluster.account(), count)
            .map_err(|error| server_error(&error))?;
        // The preload reads the holder from the state on disk, which a killed node has only up to its last snapshot.
        let data = self.cluster.data_dir(leader);
        admin::send(&data, &TakeSnapshot {}).await.map_err(|error| server_error(&error))?;
        let [first, second] = self.standbys(leader);
        for node in [first, second, leader] {
            self.cluster.kill(node).await.map_err(|error| server_error(&error))?;
        }
        preload.create_users(database).await?;
        preload.append_to_log(&data).map_err(|error| server_error(&error))?;
        self.leases = count;
        // Two standbys could elect one of themselves, and discard the new entries.
        self.launch(leader)?;
        self.launch(first)?;
        self.settle().await?;
        self.launch(second)
    }

    /// Waits until all running nodes are in sync, and a sweep has found the user of every lease. Returns the leader.
    async fn settle(&self) -> Result<usize, BenchError> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            match self.settled_leader().await {
                Err(_) if Instant::now() < deadline => sleep(Duration::from_millis(100)).await,
                outcome => return outcome,
            }
        }
    }

    async fn settled_leader(&self) -> Result<usize, BenchError> {
        let path = format!("/lease-issuers/{}", self.cluster.account());
        for node in (0..self.cluster.len()).filter(|node| self.cluster.pid(*node).is_some()) {
            let client = ApiClient::of_node(self.cluster, node)?;
            let response = client.request("GET", &path, &self.admin, b"").await?;
            let issuers: Value = serde_json::from_slice(&response).unwrap_or_default();
            if issuers[0]["active"] != self.leases || issuers[0]["last_sweep_at"].is_null() {
                return Err(server_error(&format!(
                    "has not swept {} leases: {issuers}",
                    self.leases
                )));
            }
        }
        self.cluster.leader().await.ok_or_else(|| server_error(&"has no leader"))
    }

    fn standbys(&self, leader: usize) -> [usize; 2] {
        [1, 2].map(|offset| (leader + offset) % self.cluster.len())
    }

    fn launch(&self, node: usize) -> Result<(), BenchError> {
        self.cluster.launch(node).map_err(|error| server_error(&error))
    }
}
