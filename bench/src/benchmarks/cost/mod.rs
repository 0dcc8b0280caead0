//! Counts the instructions that the server executes for one read, one write and one login. Unlike a time, this count
//! hardly depends on what else the machine is doing, so it shows slowdowns of a few percent.
//!
//! One client sends one request at a time to a single node. With more clients or nodes, timing would decide how many
//! requests share a Raft round.

mod callgrind;
mod model;
mod node;
mod profile;
mod requests;

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use serde::Serialize;
use tokio::time::timeout;

use self::model::Overhead;
use self::node::CountedNode;
use self::requests::Requests;
use crate::error::BenchError;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, AuthHeader, server_error};
use crate::util::scratch::ScratchDir;

/// After this many writes, each variable has so many versions that a new one replaces the oldest.
const WARM_UP_WRITES: u32 = 192;
const WARM_UP_READS: u32 = 64;
const WARM_UP_LOGINS: u32 = 32;
const SLOW_READS: u32 = 84;
/// Long enough that nearly every slow read has its own audit batch.
const SLOW_READ_PAUSE: Duration = Duration::from_millis(200);
/// Their pauses take 17 s. A much longer time shows a stall, during which the timers have skipped ticks.
const SLOW_READS_LIMIT: Duration = Duration::from_secs(25);
/// Several periods of the slowest frequent jobs, and about as long as the slow reads.
const IDLE: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_mins(20);

/// How much is measured. Only counts for the same sizes are comparable.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of reads. A node indexes its audit records in segments of 8,192, so other numbers than multiples
    /// of that include a different share of the indexing.
    #[arg(long, default_value_t = 8192, value_parser = value_parser!(u32).range(256..=65_536))]
    pub reads: u32,
    /// Number of writes.
    #[arg(long, default_value_t = 1024, value_parser = value_parser!(u32).range(1..=4096))]
    pub writes: u32,
    /// Number of logins. The blinding factor of RSA is renewed after every 32 signatures.
    #[arg(long, default_value_t = 128, value_parser = value_parser!(u32).range(1..=1024))]
    pub logins: u32,
}

/// Runs the workload. Callgrind's profile of each kind of request is saved in the directory `profiles`.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    profiles: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let prepare = async |client: &ApiClient, admin: &AuthHeader| {
        Requests::prepare(client, admin, WARM_UP_LOGINS + sizes.logins).await
    };
    let (mut node, requests) = CountedNode::start(server, profiles, scratch, prepare).await?;
    let figures = timeout(TIMEOUT, measure(&mut node, requests, sizes, say)).await;
    node.stop().await;
    figures.map_err(|_| server_error(&format!("did not finish the workload within {TIMEOUT:?}")))?
}

async fn measure(
    node: &mut CountedNode,
    requests: Requests,
    sizes: Sizes,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let Requests { mut reads, mut writes, mut logins } = requests;
    node.warm_up([
        (&mut logins, WARM_UP_LOGINS),
        (&mut writes, WARM_UP_WRITES),
        (&mut reads, WARM_UP_READS),
    ])
    .await?;

    let said = |name, sample| {
        say(format!("{name}: {sample}"));
        sample
    };
    let login = said("login", node.count("login", &mut logins, sizes.logins).await?);
    let write = said("write", node.count("write", &mut writes, sizes.writes).await?);
    let slow_read =
        said("slow-read", node.count_slowly(&mut reads, SLOW_READS, SLOW_READ_PAUSE).await?);
    // The reads come last, so that they are the ones to complete a segment of the audit index.
    let read = said("read", node.count("read", &mut reads, sizes.reads).await?);
    let idle = said("idle", node.count_idle(IDLE).await?);

    let undisturbed = |overhead: &Overhead| {
        slow_read.seconds <= SLOW_READS_LIMIT.as_secs_f64()
            && [login, write, read].into_iter().all(|sample| overhead.is_small_part_of(sample))
    };
    let overhead =
        Overhead::estimate(idle, slow_read, read).filter(undisturbed).ok_or_else(|| {
            BenchError::Usage(
            "the requests cannot be told apart from the server's periodic work: use an optimized \
             server, the default numbers of requests, and a machine with less load"
                .to_owned(),
        )
        })?;
    let figures = [
        ("read (thousand instructions)", overhead.per_request(read)),
        ("write (thousand instructions)", overhead.per_request(write)),
        ("login (thousand instructions)", overhead.per_request(login)),
        ("excluded: audit batch (thousand instructions)", overhead.per_batch),
        ("excluded: idle second (thousand instructions)", overhead.per_second),
    ];
    Ok(figures.map(|(name, instructions)| Figure::single(name, instructions / 1000.0)).into())
}
