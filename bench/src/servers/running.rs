//! A running server, its settings, and what all servers need to start.

use std::fmt;
use std::time::Duration;

use conclave::dev::DevCluster;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::time::Instant;

use super::process::ServerProcess;
use crate::error::BenchError;
use crate::load::Client;
use crate::util::random::index_at;
use crate::wire::Endpoint;

/// Distinct keys that each client writes or reads in turn.
pub(super) const KEYS_PER_CLIENT: usize = 4;
/// How long a server may take until it serves.
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// A kind of requests to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Workload {
    /// Set a new version of a secret; it is on disk at a majority of three voters before the response.
    Write,
    /// Read a secret with an access token.
    Read,
    /// Log in with an API key, a different host each time.
    Authn,
    /// Connect, log in and read ten secrets, as a different host each time.
    Fleet,
    /// Log in with a JWT, a different host each time.
    Jwt,
    /// Log in with an LDAP password, a different user each time.
    Ldap,
    /// Get a certificate for a signing request; it is recorded and audited before the response.
    Sign,
    /// Read a secret of one key through version 2 of Vault's KV API.
    Kv,
    /// Lease a new PostgreSQL user through Vault's API.
    Credentials,
}

impl fmt::Display for Workload {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Write => "write",
            Self::Read => "read",
            Self::Authn => "authn",
            Self::Fleet => "fleet",
            Self::Jwt => "jwt",
            Self::Ldap => "ldap",
            Self::Sign => "sign",
            Self::Kv => "kv",
            Self::Credentials => "credentials",
        })
    }
}

/// Password hash of the LDAP server, with OpenLDAP's default cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PasswordHash {
    /// One round of salted SHA-1, OpenLDAP's default. Its cost is negligible.
    Ssha,
    /// Argon2, which is expensive by design.
    Argon2,
}

/// Settings shared by all servers.
#[derive(Clone, Copy, Debug)]
pub struct BenchConfig {
    /// The workload.
    pub workload: Workload,
    /// Connections, one request in flight on each.
    pub clients: usize,
    /// Bytes of a secret.
    pub value_bytes: usize,
    /// Hosts that log in.
    pub hosts: usize,
    /// Password hash of the LDAP server.
    pub hash: PasswordHash,
}

/// A running server with clients ready to load it.
pub struct RunningServer {
    /// Its name in reports.
    pub name: &'static str,
    /// Its version, as it reports it.
    pub version: String,
    /// A short description of the setup for the report.
    pub setup: &'static str,
    /// Its processes; descendants are found from these.
    pub processes: Vec<u32>,
    /// Those of them that are backends, such as the LDAP server.
    pub backends: Vec<u32>,
    /// What the load sends.
    pub clients: Vec<Client>,
    /// Its metric of log fsyncs, if it has one.
    pub(super) fsync_counter: Option<MetricCounter>,
    /// Conclave's cluster, if it is Conclave.
    pub(super) cluster: Option<Box<DevCluster>>,
    /// Other processes, which stop on drop.
    pub(super) daemons: Vec<ServerProcess>,
}

impl RunningServer {
    /// Fsyncs of all its servers' logs since they started, if they count them.
    pub async fn fsyncs(&self) -> Option<f64> {
        let Some(cluster) = &self.cluster else {
            return self.fsync_counter.as_ref()?.read().await;
        };
        let mut sum = 0;
        for index in 0..cluster.len() {
            sum += cluster.status(index).await.ok()?.log_fsyncs;
        }
        Some(sum as f64)
    }

    /// Stops it and waits until its processes are gone.
    pub async fn stop(self) {
        if let Some(cluster) = self.cluster {
            cluster.stop().await;
        }
        drop(self.daemons);
    }
}

/// A counter in Prometheus' text format, summed over servers.
pub(super) struct MetricCounter {
    /// The servers to query.
    pub(super) endpoints: Vec<Endpoint>,
    /// The metric's name.
    pub(super) metric: &'static str,
}

impl MetricCounter {
    /// The current sum; none if any server does not respond.
    async fn read(&self) -> Option<f64> {
        let mut sum = 0.0;
        for endpoint in &self.endpoints {
            let answer = endpoint.request("GET", "/metrics", &[], b"").await.ok()?;
            sum += sum_metric(&answer.text(), self.metric)?;
        }
        Some(sum)
    }
}

/// The sum of a metric over its labels.
pub(super) fn sum_metric(text: &str, metric: &str) -> Option<f64> {
    let mut found = None;
    for line in text.lines() {
        let Some(rest) = line.strip_prefix(metric) else { continue };
        if !rest.starts_with(['{', ' ']) {
            continue;
        }
        let value: f64 = rest.rsplit(' ').next()?.parse().ok()?;
        *found.get_or_insert(0.0) += value;
    }
    found
}

/// Polls `ready` until it returns true, a server exits, or the timeout is reached.
pub(super) async fn wait_ready(
    daemons: &mut [ServerProcess],
    mut ready: impl AsyncFnMut() -> bool,
) -> Result<(), BenchError> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        if ready().await {
            return Ok(());
        }
        for daemon in daemons.iter_mut() {
            daemon.check()?;
        }
        if let (true, Some(daemon)) = (Instant::now() >= deadline, daemons.first()) {
            return Err(daemon.error("was not ready in time"));
        }
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
}

/// Sends a setup request that must return 2xx.
pub(super) async fn request_ok(
    name: &str,
    endpoint: &Endpoint,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Result<Vec<u8>, BenchError> {
    let answer = endpoint
        .request(method, path, headers, body)
        .await
        .map_err(BenchError::io(format!("{name}: {method} {path}")))?;
    if (200..300).contains(&answer.status) {
        return Ok(answer.body);
    }
    Err(BenchError::UnexpectedResponse {
        name: name.to_owned(),
        request: format!("{method} {path}"),
        status: answer.status,
        body: answer.text().chars().take(400).collect(),
    })
}

/// Runs a setup step for each number below `count`, several at a time.
pub(super) async fn set_up_each<T>(
    count: usize,
    step: impl AsyncFn(usize) -> Result<T, BenchError>,
) -> Result<Vec<T>, BenchError> {
    const AT_ONCE: usize = 16;
    stream::iter(0..count).map(|number| step(number)).buffered(AT_ONCE).try_collect().await
}

/// A text that does not compress well and needs no JSON escaping; the same in every run.
pub(super) fn generate_value(bytes: usize, seed: u64) -> Vec<u8> {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    (0..bytes).map(|position| LETTERS[index_at(seed, position, LETTERS.len())]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_is_summed_over_labels_and_longer_names_are_ignored() {
        let text = "# HELP a b\na_total{x=\"1\"} 3\na_total{x=\"2\"} 4.5\na_total_more 9\nb 1e3\n";
        assert_eq!(sum_metric(text, "a_total"), Some(7.5));
        assert_eq!(sum_metric(text, "b"), Some(1000.0));
        assert_eq!(sum_metric(text, "c"), None);
    }

    #[test]
    fn generated_values_have_the_requested_size_and_differ_by_seed() {
        assert_eq!(generate_value(256, 1).len(), 256);
        assert_ne!(generate_value(64, 1), generate_value(64, 2));
        assert!(generate_value(256, 3).iter().all(u8::is_ascii_graphic));
    }
}
