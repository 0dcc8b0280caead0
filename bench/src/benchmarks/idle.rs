//! Measures the CPU time of nodes that receive no requests.

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use futures::future::try_join_all;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::error::BenchError;
use crate::report::figures::Figure;
use crate::servers::conclave::{Roles, start_cluster, start_node, thread_times};
use crate::util::scratch::ScratchDir;

/// Time for the work that follows the creation of a cluster.
const SETTLE: Duration = Duration::from_secs(3);
const LIMIT_PERCENT: f64 = 1.5;

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Length of each of the two measurements in seconds.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u16).range(1..))]
    pub seconds: u16,
}

/// Measures a single node, and then a cluster of three voters.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<Vec<Figure>, BenchError> {
    let measure = async |cluster: DevCluster| {
        let figures = by_role(&cluster, sizes.seconds).await;
        cluster.stop().await;
        figures
    };
    let mut figures = measure(start_node(server, scratch).await?.0).await?;
    figures.extend(measure(start_cluster(server, scratch).await?.0).await?);
    Ok(figures.into_iter().map(|figure| figure.below(LIMIT_PERCENT)).collect())
}

/// The mean CPU share of a node in each role of a new cluster.
pub(crate) async fn by_role(cluster: &DevCluster, seconds: u16) -> Result<Vec<Figure>, BenchError> {
    sleep(SETTLE).await;
    let Roles { leader, standbys, followers } = Roles::of(cluster).await?;
    let leader_name = match cluster.len() {
        1 => "idle single node (% of a core)",
        _ => "idle leader (% of a core)",
    };
    let roles = [
        (leader_name, vec![leader]),
        ("idle standby (% of a core)", standbys),
        ("idle follower (% of a core)", followers),
    ];
    let present = roles.into_iter().filter(|(_, nodes)| !nodes.is_empty());
    try_join_all(present.map(async |(name, nodes)| {
        let (before, began) = (thread_times(cluster, &nodes)?, Instant::now());
        sleep(Duration::from_secs(seconds.into())).await;
        let cores = thread_times(cluster, &nodes)?.since(&before).div_duration_f64(began.elapsed());
        Ok(Figure::single(name, 100.0 * cores / nodes.len() as f64))
    }))
    .await
}
