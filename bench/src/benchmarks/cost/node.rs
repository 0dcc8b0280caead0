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
use crate::error::BenchError;
use crate::servers::conclave::{ApiClient, AuthHeader, program, server_error};
use crate::servers::wait::{self, INDEXED_AT_ONCE, UNINDEXED_RECORDS, UNSHIPPED_RECORDS};
use crate::util::scratch::ScratchDir;
use crate::wire::{Connection, Protocol};

/// Time for the node to ship its last audit batch, and to see whether a segment of the index is due.
const SETTLE: Duration = Duration::from_millis(1500);
/// A node is quiet if one such period adds less than this fraction to a count.
const QUIET_DIVISOR: u64 = 20;

pub(super) struct CountedNode {
    cluster: DevCluster,
    client: ApiClient,
    callgrind: Callgrind,
    profiles: Option<PathBuf>,
}

/// A count in progress.
#[derive(Clone, Copy)]
struct Window<'a> {
    name: &'a str,
    /// The applied index at the beginning.
    applied: u64,
    began: Instant,
    ended: Instant,
    instructions: u64,
    dumps: u32,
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
        // The tokens are issued once, and must outlast the run.
        options.environment.push(("CONJUR_HOST_AUTHORIZATION_TOKEN_TTL".into(), "3600".into()));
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
    ) -> Result<Sample, BenchError> {
        let mut connection = self.connect().await?;
        let mut window = self.open_window(name).await?;
        series.send(&mut connection, requests, Duration::ZERO).await?;
        wait::until("ship and index its audit records", async || {
            sleep(SETTLE).await;
            let added = self.extend(&mut window).await?;
            // The metrics are costly, so they are requested after the dump. They would not show work that has ended
            // in between, so the node must also have been quiet before it.
            Ok(added < window.instructions / QUIET_DIVISOR && self.is_settled().await?)
        })
        .await?;
        self.close(window, requests, series.entries_each).await
    }

    /// Counts a few requests with a pause after each, which leave no work behind but their last audit batch.
    pub(super) async fn count_slowly(
        &mut self,
        series: &mut Series,
        requests: u32,
        pause: Duration,
    ) -> Result<Sample, BenchError> {
        let mut connection = self.connect().await?;
        let mut window = self.open_window("slow-read").await?;
        series.send(&mut connection, requests, pause).await?;
        sleep(SETTLE).await;
        self.extend(&mut window).await?;
        self.close(window, requests, series.entries_each).await
    }

    /// Counts a period in which the node appends nothing, not even the audit checkpoint that is due once a minute.
    pub(super) async fn count_idle(&mut self, length: Duration) -> Result<Sample, BenchError> {
        loop {
            let mut window = self.open_window("idle").await?;
            sleep_until(window.began + length).await;
            self.extend(&mut window).await?;
            let sample = self.close(window, 0, 0).await?;
            if sample.batches == 0 {
                return Ok(sample);
            }
        }
    }

    async fn open_window<'a>(&mut self, name: &'a str) -> Result<Window<'a>, BenchError> {
        let applied = self.applied().await?;
        let began = self.callgrind.dump().await?.at;
        Ok(Window { name, applied, began, ended: began, instructions: 0, dumps: 0 })
    }

    /// Moves the end of the window to now, and returns the instructions that this adds.
    async fn extend(&mut self, window: &mut Window<'_>) -> Result<u64, BenchError> {
        let dump = self.callgrind.dump().await?;
        window.ended = dump.at;
        window.instructions += dump.instructions;
        window.dumps += 1;
        if let Some(directory) = &self.profiles {
            let copy = directory.join(format!("{}.{}.callgrind", window.name, window.dumps));
            fs::copy(&dump.profile, &copy).map_err(BenchError::path("write", &copy))?;
        }
        Ok(dump.instructions)
    }

    /// Every new log entry that is not a request's own counts as an audit batch.
    async fn close(
        &self,
        window: Window<'_>,
        requests: u32,
        entries_each: u64,
    ) -> Result<Sample, BenchError> {
        let entries = self.applied().await? - window.applied;
        Ok(Sample {
            instructions: window.instructions,
            requests,
            batches: entries.saturating_sub(entries_each * u64::from(requests)),
            seconds: window.ended.duration_since(window.began).as_secs_f64(),
        })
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
