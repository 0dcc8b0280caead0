//! Compares the write latencies of Conclave and etcd when their members are far apart.

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use serde::Serialize;

use crate::error::BenchError;
use crate::load::{self, Client, LoadPlan, LoopKind};
use crate::metrics::calibrate::to_millis;
use crate::metrics::histogram::Histogram;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, start_cluster};
use crate::servers::{BenchConfig, PasswordHash, RunningServer, Workload, distant, etcd, wait};
use crate::util::scratch::ScratchDir;

const WARM_UP: Duration = Duration::from_secs(1);

/// How much is measured. The longest run ends before its access tokens expire.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Round trip between any two members, in milliseconds.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u8).range(1..=100))]
    pub round_trip_ms: u8,
    /// Writes per second.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u16).range(1..))]
    pub rate: u16,
    /// Number of connections. A write that is due waits if all of them are busy.
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Length of each measurement in seconds.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u8).range(1..=15))]
    pub seconds: u8,
    /// Number of rounds.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u8).range(1..=10))]
    pub rounds: u8,
}

/// Measures all figures, and reports progress through `say`.
///
/// # Errors
/// Any write that fails, or is faster than the round trip.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let round_trip_ms = u64::from(sizes.round_trip_ms);
    let setting = BenchConfig {
        workload: Workload::Write,
        clients: sizes.clients.into(),
        value_bytes: 256,
        hosts: 0,
        hash: PasswordHash::Ssha,
    };
    let (etcd, _links) = Box::pin(distant::start_etcd(setting, round_trip_ms, scratch)).await?;
    let (cluster, leader) = start_cluster(server, scratch).await?;
    let figures = async {
        wait::for_highest_level(&cluster).await?;
        // The setup has many writes in a row, so it comes before the delay.
        let admin = leader.log_in("admin", cluster.admin_key()).await?;
        let clients = leader.secret_clients(&admin, setting).await?;
        let _relays = distant::move_apart(&cluster, round_trip_ms).await?;
        compare(&cluster, &clients, &etcd, sizes, &say).await
    };
    let figures = Box::pin(figures).await;
    cluster.stop().await;
    etcd.stop().await;
    figures
}

async fn compare(
    cluster: &DevCluster,
    conclave_clients: &[Client],
    etcd_server: &RunningServer,
    sizes: Sizes,
    say: &impl Fn(String),
) -> Result<Vec<Figure>, BenchError> {
    let (mut conclave, mut etcd) = (Vec::new(), Vec::new());
    // Round 0 is the warm-up.
    for round in 0..=sizes.rounds {
        // The order alternates, so that a drift in speed favors neither.
        for is_etcd in [round % 2 == 1, round % 2 == 0] {
            let (name, clients, results) = if is_etcd {
                ("etcd", etcd::clients_of_leader(etcd_server).await?, &mut etcd)
            } else {
                ("conclave", at_leader(cluster, conclave_clients).await?, &mut conclave)
            };
            let latencies = measure(name, clients, sizes).await?;
            if round > 0 {
                let p99 = to_millis(latencies.quantile(990));
                say(format!("round {round}, {name}: p99 {p99:.1} ms"));
                results.push(latencies);
            }
        }
    }
    let (conclave_p99, etcd_p99) = (quantiles(&conclave, 990), quantiles(&etcd, 990));
    let ratios = conclave_p99.iter().zip(&etcd_p99).map(|(conclave, etcd)| conclave / etcd);
    Ok(vec![
        Figure::median("write p99, ratio to etcd", ratios.collect()).below(1.1),
        Figure::median("write p50, Conclave (ms)", quantiles(&conclave, 500)),
        Figure::median("write p50, etcd (ms)", quantiles(&etcd, 500)),
        Figure::median("write p99, Conclave (ms)", conclave_p99),
        Figure::median("write p99, etcd (ms)", etcd_p99),
    ])
}

/// A write that a standby forwards would take another round trip.
async fn at_leader(cluster: &DevCluster, clients: &[Client]) -> Result<Vec<Client>, BenchError> {
    let leader = ApiClient::of_leader(cluster).await?;
    let redirect = |client: Client| Client { endpoint: leader.endpoint().clone(), ..client };
    Ok(clients.iter().cloned().map(redirect).collect())
}

async fn measure(name: &str, clients: Vec<Client>, sizes: Sizes) -> Result<Histogram, BenchError> {
    let plan = LoadPlan {
        clients,
        loop_kind: LoopKind::Open(sizes.rate.into()),
        warm_up: WARM_UP,
        measured: Duration::from_secs(sizes.seconds.into()),
        threads: 1,
    };
    let latencies = load::run(plan, async || {}).await?.without_failures(name)?.latencies;
    let fastest = latencies.quantile(0);
    if fastest < Duration::from_millis(sizes.round_trip_ms.into()) {
        return Err(BenchError::Usage(format!(
            "{name}: a write took only {fastest:?}, so the members bypass the relays"
        )));
    }
    Ok(latencies)
}

fn quantiles(rounds: &[Histogram], per_mille: u16) -> Vec<f64> {
    rounds.iter().map(|latencies| to_millis(latencies.quantile(per_mille))).collect()
}
