//! Measures how long loading a large policy at the leader delays a client that writes through a standby.

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::policies;
use super::writer::Writer;
use crate::BenchError;
use crate::calibrate::to_millis;
use crate::figures::Figure;
use crate::report::{maximum, median};
use crate::scratch::ScratchDir;
use crate::servers::conclave::{ApiClient, Roles, start_cluster};
use crate::tls::SERVER_NAME;
use crate::wire::Request;

/// How long the writer runs alone before each load.
const BEFORE: Duration = Duration::from_secs(1);
/// How long it continues after the response, while the standbys apply the load and its audit records are shipped.
const AFTER: Duration = Duration::from_secs(2);

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of records in each policy: nine variables for each user.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(10..=80_000))]
    pub records: u32,
    /// Number of loads, each into a new branch.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u8).range(1..=20))]
    pub rounds: u8,
}

/// Measures all figures in a cluster of three voters.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<Vec<Figure>, BenchError> {
    let (cluster, leader) = start_cluster(server, scratch).await?;
    let figures = measure(&cluster, &leader, sizes).await;
    cluster.stop().await;
    figures
}

async fn measure(
    cluster: &DevCluster,
    leader: &ApiClient,
    sizes: Sizes,
) -> Result<Vec<Figure>, BenchError> {
    let admin = leader.log_in("admin", cluster.admin_key()).await?;
    leader.load_policy(&admin, "- !variable written").await?;
    let standby = ApiClient::of_node(cluster, Roles::of(cluster).await?.standbys[0])?;
    let path = standby.secret_path("written");
    let request = Request::http1("POST", SERVER_NAME, &path, &[admin.header()], &[b'v'; 64]);
    let writer = Writer { endpoint: standby.endpoint().clone(), request: request.stamped() };
    let members = sizes.records as usize / 10;
    let policy = policies::wide(sizes.records as usize - members, members);

    let [mut delays, mut loads, mut between] = [const { Vec::new() }; 3];
    for round in 0..sizes.rounds {
        leader.load_policy(&admin, &format!("- !policy wide{round}")).await?;
        let path = format!("/policies/{}/policy/wide{round}", leader.account());
        let alone = writer.alone(BEFORE).await?;
        let load = async {
            let began = Instant::now();
            leader.request("POST", &path, &admin, policy.as_bytes()).await?;
            loads.push(to_millis(began.elapsed()));
            sleep(AFTER).await;
            Ok(())
        };
        let ((), during) = writer.during(load).await?;
        between.push(maximum(&alone));
        delays.push(maximum(&during) - median(alone));
    }
    Ok(vec![
        Figure::worst("longest write delay, worst round (ms)", delays.clone()).below(300.0),
        Figure::median("longest write delay, median round (ms)", delays),
        Figure::worst("slowest write between loads (ms)", between),
        Figure::median("policy load (ms)", loads),
    ])
}
