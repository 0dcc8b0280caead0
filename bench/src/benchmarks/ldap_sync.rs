//! Measures how the CPU time of LDAP Sync grows with the size of the directory.

use std::path::Path;

use clap::value_parser;
use conclave::dev::DevCluster;
use serde::Serialize;
use serde_json::Value;

use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::metrics::usage::process_tree_usage;
use crate::report::figures::Figure;
use crate::servers::conclave::{ApiClient, pids, server_error, start_node};
use crate::servers::ldap::{LdapServer, SERVICE};
use crate::servers::wait;
use crate::util::scratch::ScratchDir;

const FACTOR: usize = 10;
const RATIO_LIMIT: f64 = 12.0;
const UNCHANGED_RUNS: usize = 5;

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of users in the smaller directory. The larger one has ten times as many.
    #[arg(long, default_value_t = 5_000, value_parser = value_parser!(u16).range(1_000..=10_000))]
    pub users: u16,
}

/// The node's CPU time in milliseconds.
struct Costs {
    first: f64,
    unchanged: Vec<f64>,
}

/// Measures both sizes, each with a new node and a new directory.
pub async fn run(
    sizes: Sizes,
    server: Option<&Path>,
    scratch: &ScratchDir,
) -> Result<Vec<Figure>, BenchError> {
    let costs_of = async |users: usize| -> Result<Costs, BenchError> {
        let directory = LdapServer::with_groups(users, scratch).await?;
        let (cluster, node) = start_node(server, scratch).await?;
        let costs = measure(&cluster, &node, &directory, users).await;
        cluster.stop().await;
        costs
    };
    let small = Box::pin(costs_of(usize::from(sizes.users))).await?;
    let large = Box::pin(costs_of(usize::from(sizes.users) * FACTOR)).await?;
    let first = with_growth(
        Figure::single("first sync, smaller directory (ms)", small.first),
        Figure::single("first sync, larger directory (ms)", large.first),
        "first sync, growth",
    );
    let unchanged = with_growth(
        Figure::median("unchanged sync, smaller directory (ms)", small.unchanged),
        Figure::median("unchanged sync, larger directory (ms)", large.unchanged),
        "unchanged sync, growth",
    );
    Ok(first.into_iter().chain(unchanged).collect())
}

fn with_growth(small: Figure, large: Figure, name: &'static str) -> [Figure; 3] {
    let growth = Figure::single(name, large.value / small.value).below(RATIO_LIMIT);
    [small, large, growth]
}

async fn measure(
    cluster: &DevCluster,
    node: &ApiClient,
    directory: &LdapServer,
    users: usize,
) -> Result<Costs, BenchError> {
    let admin = node.log_in("admin", cluster.admin_key()).await?;
    node.load_policy(&admin, &directory.sync_policy()).await?;
    let variable = format!("conjur/ldap-sync/{SERVICE}/tls-ca-cert");
    node.set_secret(&admin, &variable, &directory.ca_pem).await?;
    let path = format!("/ldap-sync/{}/{SERVICE}", node.account());
    let sync = async |outcome: &str| -> Result<(), BenchError> {
        let body = node.request("POST", &path, &admin, b"").await?;
        let result: Value = serde_json::from_slice(&body).unwrap_or_default();
        if result["outcome"] != outcome || result["people"] != users {
            return Err(server_error(&format!("reported an unexpected run: {result}")));
        }
        Ok(())
    };
    // The times of single threads would omit those that exit during a long run.
    let processes = pids(cluster, &[0])?;
    let cpu_ms = || to_millis(process_tree_usage(&processes).cpu);

    wait::for_records(cluster).await?;
    let before = cpu_ms();
    sync("applied").await?;
    wait::for_records(cluster).await?;
    let mut costs = Costs { first: cpu_ms() - before, unchanged: Vec::new() };
    for _ in 0..UNCHANGED_RUNS {
        let before = cpu_ms();
        sync("unchanged").await?;
        costs.unchanged.push(cpu_ms() - before);
    }
    Ok(costs)
}
