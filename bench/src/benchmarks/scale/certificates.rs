//! Measures how issuing and listing grow with the number of certificates in the inventory, on one node.

use std::fmt::Write;
use std::path::Path;

use futures::future::try_join_all;
use serde::Serialize;
use tokio::time::Instant;

use super::steps::{resident_bytes, scale_error};
use crate::error::BenchError;
use crate::report::Provenance;
use crate::servers::conclave::{ApiClient, AuthHeader, start_node};
use crate::util::scratch::ScratchDir;
use crate::util::tls::signing_request;
use crate::wire::{Connection, Protocol, Request, RequestOutcome};

const SIZES: [usize; 3] = [1_000, 10_000, 100_000];
/// Connections, one request in flight on each.
const CLIENTS: usize = 64;
/// The rate is that of the last certificates before each size.
const TIMED: usize = 1_000;
const LISTS: usize = 21;

/// What was measured at each size.
#[derive(Debug, Serialize)]
pub struct CertificateReport {
    /// Where and when.
    pub provenance: Provenance,
    /// At each size.
    pub points: Vec<CertificatePoint>,
}

/// Values at one size.
#[derive(Debug, Serialize)]
pub struct CertificatePoint {
    /// Certificates in the inventory.
    pub certificates: usize,
    /// Rate at which the last thousand of them were issued, recorded and audited.
    pub issued_per_s: f64,
    /// Median time to list the first hundred that end within 30 days.
    pub list_ms: f64,
    /// Memory of the node.
    pub resident_bytes: u64,
}

/// Fills a node up to so many certificates, and measures at each size on the way.
///
/// # Errors
/// Any error of the node.
pub async fn run(
    most: usize,
    server: Option<&Path>,
    scratch: &ScratchDir,
    say: impl Fn(String),
) -> Result<CertificateReport, BenchError> {
    let provenance = Provenance::now();
    let (cluster, client) = start_node(server, scratch).await?;
    let pids: Vec<u32> = cluster.pid(0).into_iter().collect();
    let measured = async {
        let admin = client.log_in("admin", cluster.admin_key()).await?;
        let hosts = client.load_policy(&admin, &policy()).await?;
        let (mut issued, mut points) = (0, Vec::new());
        for size in SIZES.into_iter().filter(|size| *size <= most) {
            issue(&client, &hosts, size - TIMED - issued).await?;
            let began = Instant::now();
            issue(&client, &hosts, TIMED).await?;
            let issued_per_s = TIMED as f64 / began.elapsed().as_secs_f64();
            issued = size;
            let admin = client.log_in("admin", cluster.admin_key()).await?;
            let point = CertificatePoint {
                certificates: size,
                issued_per_s,
                list_ms: list(&client, &admin).await?,
                resident_bytes: resident_bytes(&pids),
            };
            say(format!("{size} certificates: {issued_per_s:.0}/s"));
            points.push(point);
        }
        Ok(points)
    };
    let points: Result<_, BenchError> = measured.await;
    cluster.stop().await;
    Ok(CertificateReport { provenance, points: points? })
}

fn policy() -> String {
    let mut text = String::from("- !webservice conjur/bench/ca\n");
    for client in 0..CLIENTS {
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "- !host h{client}\n- !permit {{role: !host h{client}, privileges: [sign], resource: \
             !webservice conjur/bench/ca}}"
        );
    }
    text
}

/// Issues certificates with ends up to a year away.
async fn issue(
    client: &ApiClient,
    hosts: &[(String, String)],
    count: usize,
) -> Result<(), BenchError> {
    let path = format!("/ca/{}/bench/sign", client.account());
    let all = hosts.iter().enumerate().map(async |(number, (login, key))| {
        let token = client.log_in(login, key).await?;
        let csr = signing_request("spiffe://bench.example/any")?;
        let body = serde_json::json!({ "csr": csr, "ttl": format!("P{}D", 5 * number + 5) });
        let headers = [token.header(), ("Content-Type", "application/json")];
        let name = &client.endpoint().name;
        let mut request =
            Request::http1("POST", name, &path, &headers, body.to_string().as_bytes());
        let failed = BenchError::io("issue a certificate");
        let mut connection =
            Connection::open(client.endpoint(), Protocol::Http1).await.map_err(failed)?;
        let share = count / CLIENTS + usize::from(number < count % CLIENTS);
        for _ in 0..share {
            let reply = connection.exchange(&mut request).await;
            match reply.map_err(BenchError::io("issue a certificate"))? {
                RequestOutcome::Success => {}
                RequestOutcome::Failure(answer) => return Err(scale_error(answer)),
            }
        }
        Ok(())
    });
    try_join_all(all).await.map(drop)
}

async fn list(client: &ApiClient, admin: &AuthHeader) -> Result<f64, BenchError> {
    let path = format!("/certificates/{}?ends_before=P30D&limit=100", client.account());
    let took = client.median_request_time("GET", &path, admin, LISTS).await?;
    Ok(took.as_secs_f64() * 1e3)
}

impl CertificateReport {
    /// The report as text.
    pub fn text(&self) -> String {
        let mut text = format!("{} on {}\n", self.provenance.commit, self.provenance.processor);
        for point in &self.points {
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "{:>7} certificates: {:>6.0} issued/s, list {:>6.2} ms, memory {:>5} MiB",
                point.certificates,
                point.issued_per_s,
                point.list_ms,
                point.resident_bytes >> 20
            );
        }
        text
    }
}
