//! A single node under Callgrind, and the windows in which its instructions are counted.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use conclave::dev::{ClusterOptions, DevCluster};
use rustix::process::Signal;
use tokio::time::{Instant, sleep, sleep_until};

use super::callgrind::Callgrind;
use super::model::Sample;
use super::requests::Series;
use crate::BenchError;
use crate::audit::wait::{self, INDEXED_AT_ONCE, UNINDEXED_RECORDS, UNSHIPPED_RECORDS};
use crate::scratch::ScratchDir;
use crate::servers::conclave::{ApiClient, AuthHeader, program, server_error};
use crate::wire::{Connection, Protocol};

/// Time for the node to ship its last audit batch, and to see whether a segment of the index is due.
const SETTLE: Duration = Duration::from_millis(1500);

pub(super) struct CountedNode {
    cluster: DevCluster,
    client: ApiClient,
    callgrind: Callgrind,
    profiles: Option<PathBuf>,
}

impl CountedNode {
    /// Creates a node and calls `prepare` at full speed, and then restarts the node under Callgrind.
    pub(super) async fn start<T>(
        server: Option<&Path>,
        profiles: Option<&Path>,
        scratch: &ScratchDir,
        prepare: impl AsyncFnOnce(&ApiClient, &AuthHeader) -> Result<T, BenchError>,
    ) -> Result<(Self, T), BenchError> {
        let callgrind = Callgrind::new(scratch.subdirectory("callgrind")?)?;
        if let Some(directory) = profiles {
            fs::create_dir_all(directory).map_err(BenchError::path("create", directory))?;
        }
        let mut options = ClusterOptions::loopback(1, 0, program(server));
        options.dir = Some(scratch.subdirectory("conclave")?);
        // Workers that look for tasks to steal execute instructions, and their number depends on the machine.
        options.environment.push(("TOKIO_WORKER_THREADS".into(), "1".into()));
        options.nodes[0].command_prefix = callgrind.command_prefix();
        let cluster = DevCluster::start(options).await.map_err(|error| server_error(&error))?;
        let client = ApiClient::of_node(&cluster, 0)?;
        let admin = client.log_in("admin", cluster.admin_key()).await?;
        let prepared = prepare(&client, &admin).await?;

        callgrind.enable()?;
        restart(&cluster).await?;
        callgrind.start_counting().await?;
        Ok((Self { cluster, client, callgrind, profiles: profiles.map(Path::to_owned) }, prepared))
    }

    pub(super) async fn stop(self) {
        self.cluster.stop().await;
    }

    /// Fills caches and pools, and lets the work that follows a start finish.
    pub(super) async fn warm_up(
        &self,
        requests: [(&mut Series, u32); 3],
    ) -> Result<(), BenchError> {
        let mut connection = self.connect().await?;
        for (series, count) in requests {
            series.send(&mut connection, count, Duration::ZERO).await?;
        }
        wait::until("ship its audit records", async || self.is_settled().await).await
    }

    /// Counts the instructions for requests on one open connection, and for the work that they leave behind.
    pub(super) async fn count(
        &mut self,
        name: &str,
        series: &mut Series,
        requests: u32,
        pause: Duration,
    ) -> Result<Sample, BenchError> {
        let mut connection = self.connect().await?;
        let own_entries = series.entries_each * u64::from(requests);
        let send = async |_began| series.send(&mut connection, requests, pause).await;
        let sample = self.count_during(name, send).await?;
        Ok(Sample { requests, batches: sample.batches.saturating_sub(own_entries), ..sample })
    }

    pub(super) async fn count_idle(&mut self, length: Duration) -> Result<Sample, BenchError> {
        let wait = async |began: Instant| {
            sleep_until(began + length.saturating_sub(SETTLE)).await;
            Ok(())
        };
        self.count_during("idle", wait).await
    }

    /// The sample has no requests, and reports every new log entry as an audit batch.
    async fn count_during(
        &mut self,
        name: &str,
        work: impl AsyncFnOnce(Instant) -> Result<(), BenchError>,
    ) -> Result<Sample, BenchError> {
        let applied_before = self.applied().await?;
        let began = self.callgrind.dump().await?.at;
        work(began).await?;

        let (mut instructions, mut seconds, mut dumps) = (0, 0.0, 0);
        wait::until("ship and index its audit records", async || {
            sleep(SETTLE).await;
            let dump = self.callgrind.dump().await?;
            seconds = dump.at.duration_since(began).as_secs_f64();
            instructions += dump.instructions;
            dumps += 1;
            if let Some(directory) = &self.profiles {
                let copy = directory.join(format!("{name}.{dumps}.callgrind"));
                fs::copy(&dump.profile, &copy).map_err(BenchError::path("write", &copy))?;
            }
            // This request follows the dump, so it is counted only if the node needs more time.
            self.is_settled().await
        })
        .await?;
        let batches = self.applied().await? - applied_before;
        Ok(Sample { instructions, requests: 0, batches, seconds })
    }

    /// Servers without an audit index do not export [`UNINDEXED_RECORDS`].
    async fn is_settled(&self) -> Result<bool, BenchError> {
        let [unshipped, unindexed] =
            self.client.metrics([UNSHIPPED_RECORDS, UNINDEXED_RECORDS]).await?;
        Ok(unshipped == Some(0.0) && unindexed.is_none_or(|count| count < INDEXED_AT_ONCE))
    }

    async fn applied(&self) -> Result<u64, BenchError> {
        Ok(self.cluster.status(0).await.map_err(|error| server_error(&error))?.applied)
    }

    async fn connect(&self) -> Result<Connection, BenchError> {
        let endpoint = self.client.endpoint();
        let connection = Connection::open(endpoint, Protocol::Http1).await;
        connection.map_err(BenchError::io(format!("cannot connect to {}", endpoint.address)))
    }
}

/// On a busy machine, a start under Valgrind takes longer than [`DevCluster::start`] would wait.
async fn restart(cluster: &DevCluster) -> Result<(), BenchError> {
    cluster.signal(0, Signal::TERM).map_err(|error| server_error(&error))?;
    wait::until("stop", async || Ok(cluster.pid(0).is_none())).await?;
    cluster.launch(0).map_err(|error| server_error(&error))?;
    wait::until("start under Valgrind", async || {
        if cluster.pid(0).is_none() {
            let log = fs::read_to_string(&cluster.nodes().await[0].log).unwrap_or_default();
            let what = "exited under Valgrind".to_owned();
            return Err(BenchError::Server { name: "conclave".to_owned(), what, log });
        }
        Ok(cluster.status(0).await.is_ok_and(|status| status.part == "leader" && !status.sealed))
    })
    .await
}
