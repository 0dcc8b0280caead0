//! Fills the audit trail of one node by reading secrets, and measures searches, restarts, joins and disk space.

use std::path::Path;
use std::slice;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use conclave_common::clock::{SystemClock, format_time};
use conclave_domain::types::time::Clock;
use rustix::process::Signal;
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::readers::{Read, ReaderSizes, Readers};
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::metrics::usage::directory_bytes;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, encode_segment, server_error, start_node};
use crate::servers::wait;
use crate::util::scratch::ScratchDir;

/// Reads between two chances to renew the tokens.
const READS_PER_STEP: usize = 250_000;
const STARTS: usize = 5;
const START_TIMEOUT: Duration = Duration::from_mins(10);
const MONTH: Duration = Duration::from_hours(30 * 24);

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of reads, each of which creates an audit record.
    #[arg(long, default_value_t = 10_000_000, value_parser = value_parser!(u32).range(100..))]
    pub records: u32,
    /// Number of searches of each kind, each for a random secret or host.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
    /// Who reads what.
    #[command(flatten)]
    #[serde(flatten)]
    pub readers: ReaderSizes,
}

/// A search for the reads that have their secret or their host in common.
struct Search {
    /// The names of its figures: time and requests.
    names: [&'static str; 2],
    limit_ms: Option<f64>,
    /// The path, from the encoded IDs of a host and a secret.
    path: fn([String; 2]) -> String,
    cursor: &'static str,
    key: fn(Read) -> usize,
    is_read: fn(&Value) -> bool,
}

const SEARCHES: [Search; 3] = [
    Search {
        names: [
            "reads of a secret, /audit/records (ms)",
            "reads of a secret, /audit/records (requests)",
        ],
        limit_ms: Some(1000.0),
        path: |[_, secret]| format!("/audit/records?subject={secret}&operation=fetch"),
        cursor: "from",
        key: |read| read.secret,
        is_read: |_| true,
    },
    Search {
        names: [
            "reads of a secret, /audit/resources (ms)",
            "reads of a secret, /audit/resources (requests)",
        ],
        limit_ms: Some(1000.0),
        path: |[_, secret]| format!("/audit/resources/{secret}?paged=true"),
        cursor: "before",
        key: |read| read.secret,
        is_read: |record| record["msgid"] == "fetch",
    },
    Search {
        names: [
            "reads by a host, /audit/records (ms)",
            "reads by a host, /audit/records (requests)",
        ],
        limit_ms: None,
        path: |[host, _]| format!("/audit/records?user={host}&operation=fetch"),
        cursor: "from",
        key: |read| read.host,
        is_read: |_| true,
    },
];

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any request that fails, and any search that does not find as many reads as were made.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let (mut cluster, node) = start_node(server, scratch).await?;
    let mut readers = Readers::create(&cluster, &node, sizes.readers).await?;
    let before = Stored::after_stopping(&cluster).await?;
    let short_trail_ms = restart_times(&cluster, &node).await?;
    let short_trail_join_ms = join_times(&mut cluster, "early").await?;

    let (reads, began) = (sizes.records as usize, Instant::now());
    for first in (0..reads).step_by(READS_PER_STEP) {
        let count = READS_PER_STEP.min(reads - first);
        let mut connections = readers.connect(slice::from_ref(&node)).await?;
        readers.read(&mut connections, count).await?;
        say(format!("{} reads after {:.0?}", first + count, began.elapsed()));
    }
    let reading = began.elapsed().as_secs_f64();
    wait::for_records(&cluster).await?;
    let mut figures = vec![
        Figure::single("reads (1/s)", reads as f64 / reading),
        Figure::single(
            "wait for shipping and indexing (s)",
            began.elapsed().as_secs_f64() - reading,
        ),
    ];

    // Each search has its own target, so that it does not find its records in a cache.
    let mut targets = readers.history();
    for search in &SEARCHES {
        let targets = targets.by_ref().take(sizes.rounds.into());
        figures.extend(search.measure(&cluster, &node, &readers, targets).await?);
    }

    let after = Stored::after_stopping(&cluster).await?;
    let records = after.records - before.records;
    let state = (after.state_bytes - before.state_bytes) / records;
    let segments = (after.segment_bytes - before.segment_bytes) / records;
    let data = (after.data_bytes - before.data_bytes) / records;
    figures.extend([
        Figure::single("disk per record, state and segments (bytes)", state + segments)
            .below(150.0),
        Figure::single("disk per record, state directory (bytes)", state),
        Figure::single("disk per record, whole data directory (bytes)", data),
        Figure::median("restart before the reads (ms)", short_trail_ms),
        Figure::median("restart after the reads (ms)", restart_times(&cluster, &node).await?),
        Figure::median("join before the reads (ms)", short_trail_join_ms),
        Figure::median("join after the reads (ms)", join_times(&mut cluster, "late").await?),
    ]);
    Ok(figures)
}

/// Starts the stopped node several times, and returns how long each first login took. The node keeps running.
async fn restart_times(cluster: &DevCluster, node: &ApiClient) -> Result<Vec<f64>, BenchError> {
    let mut times = Vec::new();
    for round in 0..STARTS {
        if round > 0 {
            stop(cluster).await?;
        }
        let began = Instant::now();
        cluster.launch(0).map_err(|error| server_error(&error))?;
        times.push(time_until_login(cluster, node, began).await?);
    }
    Ok(times)
}

/// Adds and removes several followers, and returns how long each took from its seed to its first login.
async fn join_times(cluster: &mut DevCluster, prefix: &str) -> Result<Vec<f64>, BenchError> {
    let mut times = Vec::new();
    for round in 0..STARTS {
        let began = Instant::now();
        let index = cluster.add_follower(&format!("{prefix}{round}")).await;
        let node = ApiClient::of_node(cluster, index.map_err(|error| server_error(&error))?)?;
        times.push(time_until_login(cluster, &node, began).await?);
        cluster.remove_last().await.map_err(|error| server_error(&error))?;
    }
    Ok(times)
}

async fn time_until_login(
    cluster: &DevCluster,
    node: &ApiClient,
    began: Instant,
) -> Result<f64, BenchError> {
    while let Err(error) = node.log_in("admin", cluster.admin_key()).await {
        if began.elapsed() > START_TIMEOUT {
            return Err(error);
        }
        sleep(Duration::from_millis(5)).await;
    }
    Ok(to_millis(began.elapsed()))
}

/// Stops the node cleanly, which flushes its database.
async fn stop(cluster: &DevCluster) -> Result<(), BenchError> {
    cluster.signal(0, Signal::TERM).map_err(|error| server_error(&error))?;
    wait::until("stop", async || Ok(cluster.pid(0).is_none())).await
}

impl Search {
    async fn measure(
        &self,
        cluster: &DevCluster,
        node: &ApiClient,
        readers: &Readers<'_>,
        targets: impl Iterator<Item = Read>,
    ) -> Result<[Figure; 2], BenchError> {
        let Self { names, limit_ms, path, cursor, key, is_read } = *self;
        let since = format_time(SystemClock.now().before(MONTH));
        let (mut times, mut requests) = (Vec::new(), Vec::new());
        for target in targets {
            let admin = node.log_in("admin", cluster.admin_key()).await?;
            let ids = readers.ids(target).map(|id| encode_segment(&id));
            let path = format!("{}&since={since}", path(ids));
            let (mut found, began) = (0, Instant::now());
            let count = |record: &Value| found += usize::from(is_read(record));
            requests.push(node.search_audit(&admin, &path, cursor, count).await?.into());
            times.push(to_millis(began.elapsed()));
            let made = readers.history().filter(|read| key(*read) == key(target)).count();
            if found != made {
                return Err(BenchError::Usage(format!(
                    "{path} found {found} reads, but {made} were made"
                )));
            }
        }
        Ok([
            Figure { limit: limit_ms, ..Figure::worst(names[0], times) },
            Figure::worst(names[1], requests),
        ])
    }
}

/// What the node has on disk.
struct Stored {
    records: f64,
    state_bytes: f64,
    segment_bytes: f64,
    data_bytes: f64,
}

impl Stored {
    async fn after_stopping(cluster: &DevCluster) -> Result<Self, BenchError> {
        let records = wait::for_records(cluster).await?;
        stop(cluster).await?;
        let data = cluster.data_dir(0);
        let bytes = |path: &Path| directory_bytes(path).map_err(BenchError::path("measure", path));
        let segments = data.join("segments");
        Ok(Self {
            records,
            segment_bytes: if segments.exists() { bytes(&segments)? as f64 } else { 0.0 },
            state_bytes: bytes(&data.join("state"))? as f64,
            data_bytes: bytes(&data)? as f64,
        })
    }
}
