//! Measures how the time of an access review grows with the roles and the audit trail.

use std::collections::HashSet;
use std::path::Path;
use std::slice;
use std::time::Duration;

use clap::value_parser;
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::readers::{ReaderSizes, Readers};
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, AuthHeader, encode_segment, server_error, start_node};
use crate::servers::wait;
use crate::util::scratch::ScratchDir;

/// Every host may read all of them, and leaves about an eighth unread at the default sizes.
const SECRETS: u16 = 100;
/// Reads between two chances to renew the tokens.
const READS_PER_STEP: usize = 250_000;
/// The period is a whole number of seconds, and must begin after the setup and before the first read.
const PAUSE: Duration = Duration::from_secs(3);

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of hosts in the larger review. The smaller one has a tenth.
    #[arg(long, default_value_t = 5000, value_parser = value_parser!(u16).range(10..))]
    pub roles: u16,
    /// Number of reads in the larger review, each of which creates an audit record.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(100..))]
    pub records: u32,
    /// Number of reviews of each size.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
}

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any request that fails, and any review that does not report exactly the unread secrets as unused.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let tenth = Sizes { roles: sizes.roles / 10, records: sizes.records / 10, ..sizes };
    let small = review_times(tenth, server, scratch, &say).await?;
    let large = review_times(sizes, server, scratch, &say).await?;
    let small = Figure::median("review of a tenth of the roles and records (ms)", small);
    let large = Figure::median("review of all roles and records (ms)", large);
    let growth = Figure::single("growth (times)", large.value / small.value).below(12.0);
    Ok(vec![small, large, growth])
}

async fn review_times(
    Sizes { roles, records, rounds }: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: &impl Fn(String),
) -> Result<Vec<f64>, BenchError> {
    let (cluster, node) = start_node(server, scratch).await?;
    let sizes = ReaderSizes { hosts: roles, secrets: SECRETS, clients: 16, batch: 1 };
    let mut readers = Readers::create(&cluster, &node, sizes).await?;
    sleep(PAUSE).await;
    let (reads, reading_began) = (records as usize, Instant::now());
    for first in (0..reads).step_by(READS_PER_STEP) {
        let mut connections = readers.connect(slice::from_ref(&node)).await?;
        readers.read(&mut connections, READS_PER_STEP.min(reads - first)).await?;
    }
    wait::for_records(&cluster).await?;
    say(format!("{roles} hosts have made {reads} reads"));
    let read: HashSet<_> = readers.history().map(|read| (read.host, read.secret)).collect();
    let unread = usize::from(roles) * usize::from(SECRETS) - read.len();
    let mut times = Vec::new();
    for _ in 0..rounds {
        let admin = node.log_in("admin", cluster.admin_key()).await?;
        let (seconds, began) = (reading_began.elapsed().as_secs() + 2, Instant::now());
        let unused = count_unused(&node, &admin, seconds).await?;
        times.push(to_millis(began.elapsed()));
        if unused != unread {
            return Err(BenchError::Usage(format!(
                "the review found {unused} unused permits, but {unread} were not used"
            )));
        }
    }
    Ok(times)
}

/// Reads all pages of a review.
async fn count_unused(
    node: &ApiClient,
    admin: &AuthHeader,
    seconds: u64,
) -> Result<usize, BenchError> {
    let first = format!("/review/{}?unused_for={seconds}", node.account());
    let (mut path, mut unused) = (first.clone(), 0);
    loop {
        let page = node.request("GET", &path, admin, b"").await?;
        let page: Value = serde_json::from_slice(&page).map_err(|error| server_error(&error))?;
        let roles = page["roles"].as_array().into_iter().flatten();
        unused +=
            roles.filter_map(|role| role["unused_permits"].as_array()).map(Vec::len).sum::<usize>();
        let Some(next) = page["next"].as_str() else { return Ok(unused) };
        path = format!("{first}&cursor={}", encode_segment(next));
    }
}
