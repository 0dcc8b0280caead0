//! Measures how long a large load, its deletion and the undo of that delay two clients that write and read through a
//! standby. A request that fails ends the run.

use std::path::Path;
use std::time::Duration;

use clap::value_parser;
use conclave::dev::DevCluster;
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::policies;
use super::writer::Writer;
use crate::error::BenchError;
use crate::metrics::calibrate::to_millis;
use crate::report::figures::Figure;
use crate::report::{maximum, median};
use crate::servers::conclave::{ApiClient, AuthHeader, Roles, server_error, start_cluster};
use crate::servers::wait::{UNSHIPPED_RECORDS, until};
use crate::util::scratch::ScratchDir;
use crate::util::tls::SERVER_NAME;
use crate::wire::Request;

/// How long the clients run alone before each change.
const BEFORE: Duration = Duration::from_secs(1);
/// How long they continue at least after the response, while the members write the change to their disks.
const AFTER: Duration = Duration::from_secs(2);
/// The two clients cause fewer audit records than this while a batch is shipped.
const AUDIT_BACKLOG_MAX: f64 = 2_000.0;
/// The names of each step's figures.
const FIGURES: [[&str; 3]; 3] = [
    ["load, longest write delay (ms)", "load, longest read delay (ms)", "policy load (ms)"],
    ["deletion, longest write delay (ms)", "deletion, longest read delay (ms)", "deletion (ms)"],
    ["undo, longest write delay (ms)", "undo, longest read delay (ms)", "undo (ms)"],
];

/// How much is measured.
#[derive(Debug, Clone, Copy, clap::Args, Serialize)]
pub struct Sizes {
    /// Number of records in each policy. A tenth are users with a grant, and the others variables with two permits.
    #[arg(long, default_value_t = 20_000, value_parser = value_parser!(u32).range(10..=200_000))]
    pub records: u32,
    /// Number of rounds, each with a new branch.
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
    let branches = (0..sizes.rounds).map(|round| format!("\n- !policy wide{round}"));
    leader
        .load_policy(
            &admin,
            &branches.fold("- !variable written".to_owned(), |all, one| all + &one),
        )
        .await?;
    leader.request("POST", &leader.secret_path("written"), &admin, b"v").await?;
    let standby = ApiClient::of_node(cluster, Roles::of(cluster).await?.standbys[0])?;
    let records = sizes.records as usize;
    let policy = policies::wide(records - records / 10, records / 10);

    let (mut results, mut between) = ([const { [const { Vec::new() }; 3] }; 3], Vec::new());
    let account = leader.account();
    for round in 0..sizes.rounds {
        let deletion = format!("- !delete {{record: !policy wide{round}}}");
        for (step, [writes, reads, times]) in results.iter_mut().enumerate() {
            // A run can take longer than a token is valid.
            let admin = leader.log_in("admin", cluster.admin_key()).await?;
            let secret = standby.secret_path("written");
            let request = |method, body: &[u8]| {
                Request::http1(method, SERVER_NAME, &secret, &[admin.header()], body)
            };
            let [writer, reader] = [request("POST", &[b'v'; 64]).stamped(), request("GET", b"")]
                .map(|request| Writer { endpoint: standby.endpoint().clone(), request });
            let (method, path, body) = match step {
                0 => ("POST", format!("/policies/{account}/policy/wide{round}"), &*policy),
                1 => ("PATCH", format!("/policies/{account}/policy/root"), &*deletion),
                _ => {
                    ("POST", format!("/undo/{account}/{}", last_change(leader, &admin).await?), "")
                }
            };
            let (alone_reading, alone) = writer.during(reader.alone(BEFORE)).await?;
            let change = async {
                let began = Instant::now();
                leader.request(method, &path, &admin, body.as_bytes()).await?;
                times.push(to_millis(began.elapsed()));
                sleep(AFTER).await;
                until("ship the audit records of a change", async || {
                    Ok(leader.metrics([UNSHIPPED_RECORDS]).await? < [Some(AUDIT_BACKLOG_MAX)])
                })
                .await
            };
            let (((), reading), writing) = writer.during(reader.during(change)).await?;
            between.push(maximum(&alone));
            writes.push(maximum(&writing) - median(alone));
            reads.push(maximum(&reading) - median(alone_reading));
        }
    }
    let limit = if sizes.records <= 20_000 { 100.0 } else { 250.0 };
    let figures = FIGURES.into_iter().zip(results).flat_map(|(names, [writes, reads, times])| {
        [
            Figure::worst(names[0], writes).below(limit),
            Figure::worst(names[1], reads).below(limit),
            Figure::median(names[2], times),
        ]
    });
    Ok(figures.chain([Figure::worst("slowest write between changes (ms)", between)]).collect())
}

async fn last_change(leader: &ApiClient, admin: &AuthHeader) -> Result<u64, BenchError> {
    let body =
        leader.request("GET", &format!("/undo/{}?limit=1", leader.account()), admin, b"").await?;
    let list: Value = serde_json::from_slice(&body).map_err(|error| server_error(&error))?;
    list["entries"][0]["index"].as_u64().ok_or_else(|| server_error(&"listed no change"))
}
