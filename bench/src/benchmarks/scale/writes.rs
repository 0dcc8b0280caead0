//! Compares the peak write rates of a cluster with many secrets and one with few.

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use serde::Serialize;

use super::filled::FilledCluster;
pub use super::filled::Route;
use crate::error::BenchError;
use crate::load;
use crate::report::figures::Figure;
use crate::servers::wait;
use crate::util::random::index_at;
use crate::util::scratch::ScratchDir;

/// Requests that are prepared for a turn. They are repeated if it needs more.
const REQUESTS_PER_TURN: usize = 150_000;

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// The API through which secrets are written.
    #[arg(long, value_enum, default_value_t = Route::Conjur)]
    pub route: Route,
    /// Number of secrets in the small cluster.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
    pub small: u32,
    /// Number of secrets in the large cluster.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(1..))]
    pub large: u32,
    /// Number of clients, one request in flight on each.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Length of each measurement in milliseconds.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u16).range(100..=10_000))]
    pub turn_ms: u16,
    /// Number of rounds.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
}

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any request that fails.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let small_dir = ScratchDir::create(Some(scratch.path()))?;
    let large_dir = ScratchDir::create(Some(scratch.path()))?;
    let mut clusters = Vec::new();
    for (secrets, dir) in [(sizes.small, &small_dir), (sizes.large, &large_dir)] {
        let start = FilledCluster::start(secrets as usize, sizes.route, server, dir, &say);
        clusters.push(Box::pin(start).await?);
    }
    let figures = Box::pin(compare(&clusters, sizes, &say)).await;
    for filled in clusters {
        filled.cluster.stop().await;
    }
    figures
}

/// The first of the two clusters is the small one.
async fn compare(
    clusters: &[FilledCluster],
    sizes: Sizes,
    say: &impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    // Otherwise, the first turn is much faster than all later ones.
    for filled in clusters {
        write_rate(filled, sizes, 0).await?;
    }
    let mut rates = [Vec::new(), Vec::new()];
    for round in 1..=sizes.rounds {
        // The order alternates, so that a drift in speed favors neither.
        for side in if round % 2 == 1 { [0, 1] } else { [1, 0] } {
            let filled: &FilledCluster = &clusters[side];
            let rate = write_rate(filled, sizes, round).await?;
            say(format!("round {round}, {} secrets: {rate:.0}/s", filled.secrets));
            rates[side].push(rate);
        }
    }
    let [small, large] = rates;
    let ratios = large.iter().zip(&small).map(|(large, small)| large / small);
    Ok(vec![
        Figure::median("writes, ratio of large to small", ratios.collect()).at_least(0.8),
        Figure::median("writes per second, small cluster", small),
        Figure::median("writes per second, large cluster", large),
    ])
}

/// Each round draws other secrets from the whole cluster.
async fn write_rate(filled: &FilledCluster, sizes: Sizes, round: u8) -> Result<f64, BenchError> {
    let clients = usize::from(sizes.clients);
    // The same for both clusters, so that the load generator does the same work.
    let requests = (sizes.large as usize).clamp(clients, REQUESTS_PER_TURN);
    let numbers = (0..requests).map(|at| index_at(round.into(), at, filled.secrets));
    let writers = filled.writers(numbers, clients).await?;
    let measured = Duration::from_millis(sizes.turn_ms.into());
    let rate = load::peak_rate(&writers, measured / 10, measured).await?;
    // Its remaining work must not slow down the other cluster.
    wait::for_records(&filled.cluster).await?;
    Ok(rate)
}
