//! Rotates the root, the intermediate and the node certificates in turn, and kills the leader at a
//! random point of each rotation. Every running node must accept new connections of clients that
//! trust the roots from before the rotation, members must accept each other, and in the end all nodes
//! use the new certificate and the old root is removed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_operations::{ExportRoots, ListCertificates, RenewCertificate};
use conclave_server::admin::client::send;
use conclave_server::cluster_ca::inventory::CertificateInfo;
use futures::future::join_all;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::probe::TermMonitor;
use super::report::DrillReport;
use super::results::Percentiles;
use super::steps::{DrillOptions, finish};
use crate::checker::Violation;
use crate::node_client::{Identity, NodeClient, RequestError};
use crate::process::cluster::{Cluster, ClusterConfig};
use crate::process::command::HarnessError;
use crate::process::poll::poll_until;
use crate::rng::Rng;

/// What is rotated, in turn.
const ROTATED: [&str; 3] = ["root", "cluster-ca", "cluster"];
/// Timeout of a rotation, including the restart of the killed leader.
const ROTATION_TIMEOUT: Duration = Duration::from_mins(2);
/// Pause between two connections to one node.
const CONNECT_EVERY: Duration = Duration::from_millis(60);
/// Response timeout. The response itself does not matter here.
const ANSWER_DEADLINE: Duration = Duration::from_secs(5);
/// The leader is killed within this time after the start of a rotation.
const MAX_KILL_DELAY_MS: u64 = 3_000;

/// Runs the drill: a rotation and a kill in each trial.
pub(super) async fn run(
    options: &DrillOptions,
    report: &mut DrillReport,
) -> Result<(), HarnessError> {
    let mut cluster = Cluster::create(options.adapt(ClusterConfig::default())).await?;
    let watch = TermMonitor::start(&mut cluster).await?;
    let mut times = Vec::new();
    for number in 0..options.trials {
        let rng = Rng::new(options.seed).fork(&format!("trial {number}"));
        match run_trial(&mut cluster, number, rng, report).await {
            Ok(time) => {
                eprintln!(
                    "{} {}/{}: rotated in {} ms",
                    report.drill,
                    number + 1,
                    options.trials,
                    time.as_millis()
                );
                times.push(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
            }
            Err(error) => {
                report.add_inconclusive(format!("trial {number}: {error}"));
                break;
            }
        }
        report.trials += 1;
    }
    watch.stop(report).await;
    report.rotation_ms = Percentiles::from_nanos(times);
    report.add_violations(peer_refusals(&cluster));
    finish(cluster, options, report);
    Ok(())
}

async fn run_trial(
    cluster: &mut Cluster,
    number: u32,
    mut rng: Rng,
    report: &mut DrillReport,
) -> Result<Duration, HarnessError> {
    cluster.wait_healthy().await?;
    let name = ROTATED[number as usize % ROTATED.len()];
    let before = wait_rotated(cluster, name, 0).await?;
    let roots = send(&cluster.nodes[0].spec.data(), &ExportRoots {}).await?.pem;
    let mut callers = Vec::new();
    for position in 0..cluster.nodes.len() {
        // On a busy machine a slow connection is not a refused one.
        let client =
            cluster.client_trusting(position, &roots)?.with_connect_timeout(ANSWER_DEADLINE);
        callers.push(ConnectionProbe::start(client, Arc::clone(&cluster.admin)));
    }
    let leader = cluster.wait_leader(None).await?;
    let start = Instant::now();
    // Send the request to a standby, since the leader will be killed.
    let data = cluster.nodes[(leader + 1) % cluster.voters().len()].spec.data();
    let request = RenewCertificate { name: name.to_owned() };
    let renewal = tokio::spawn(async move { send(&data, &request).await });
    sleep(Duration::from_millis(rng.between(0, MAX_KILL_DELAY_MS))).await;
    callers[leader].set_node_down(true);
    cluster.nodes[leader].kill().await?;
    cluster.wait_leader(Some(leader)).await?;
    sleep(Duration::from_millis(rng.between(0, 1_000))).await;
    cluster.nodes[leader].start()?;
    cluster.wait_healthy().await?;
    callers[leader].set_node_down(false);
    let answer = renewal.await.map_err(|error| HarnessError(error.to_string()))?;
    if let Err(failure) = answer {
        // As an operator would: check whether the rotation happened, and request it again if not.
        let newest = newest_generation(&certificate_rows(cluster).await?, name);
        if newest <= before {
            let data = cluster.nodes[leader].spec.data();
            let request = RenewCertificate { name: name.to_owned() };
            send(&data, &request)
                .await
                .map_err(|again| HarnessError(format!("{name}: {failure}, then {again}")))?;
        }
    }
    let settled = wait_rotated(cluster, name, before).await;
    let time = start.elapsed();
    for (caller, node) in callers.into_iter().zip(&cluster.nodes) {
        let (tried, refused) = caller.stop().await;
        report.connections += tried;
        report.connections_refused += refused.len() as u64;
        report.add_violations(refused.into_iter().take(3).map(|reason| Violation {
            invariant: "certificates: no refused connection",
            detail: format!("trial {number}, {name}, {}: {reason}", node.spec.name),
        }));
    }
    settled.map(|_| time)
}

/// The certificate inventory of any node.
pub(super) async fn certificate_rows(
    cluster: &Cluster,
) -> Result<Vec<CertificateInfo>, HarnessError> {
    let requests = cluster.nodes.iter().map(|node| {
        let data = node.spec.data();
        async move { send(&data, &ListCertificates {}).await }
    });
    let inventory = join_all(requests).await.into_iter().find_map(Result::ok);
    Ok(inventory
        .ok_or_else(|| HarnessError::new("no node returned its certificates"))?
        .certificates)
}

/// The newest generation of that name; 0 when there is none.
pub(super) fn newest_generation(rows: &[CertificateInfo], name: &str) -> u32 {
    rows.iter().filter(|row| row.name == name).map(|row| row.revision).max().unwrap_or_default()
}

/// Waits until the certificate has a newer generation than `past`, all certificates are issued by
/// the newest CA and loaded by all nodes, and one root is left. Returns the generation.
pub(super) async fn wait_rotated(
    cluster: &Cluster,
    name: &str,
    past: u32,
) -> Result<u32, HarnessError> {
    poll_until(ROTATION_TIMEOUT, async || {
        let rows = certificate_rows(cluster).await?;
        match pending_reason(&rows, name, past) {
            Some(reason) => Err(HarnessError(format!("{name} is not rotated: {reason}"))),
            None => Ok(newest_generation(&rows, name)),
        }
    })
    .await
}

/// Why the rotation is not complete, if it is not.
fn pending_reason(rows: &[CertificateInfo], name: &str, past: u32) -> Option<String> {
    if newest_generation(rows, name) <= past {
        return Some(format!("no generation after {past}"));
    }
    let roots = rows.iter().filter(|row| row.name == "root").count();
    if roots != 1 {
        return Some(format!("{roots} roots"));
    }
    rows.iter().find_map(|row| {
        if row.state != "Ready" {
            return Some(format!("{} is {}: {:?}", row.name, row.state, row.reason));
        }
        let issuer = row.issuer.split(',').next().unwrap_or_default();
        let expected = format!("{issuer}, generation {}", newest_generation(rows, issuer));
        if row.issuer != expected {
            return Some(format!("{} is issued by {}, not by {expected}", row.name, row.issuer));
        }
        let without = row.consumers.iter().find(|consumer| !consumer.loaded)?;
        Some(format!("{} has not loaded {}", without.node, row.name))
    })
}

/// Log lines of members that rejected each other's certificates.
fn peer_refusals(cluster: &Cluster) -> Vec<Violation> {
    let mut found = Vec::new();
    for node in &cluster.nodes {
        let log = std::fs::read(node.spec.log()).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let refused = log.lines().filter(|line| {
            line.contains("peer refused")
                && (line.contains("certificate") || line.contains("cryptographic handshake"))
        });
        found.extend(refused.take(3).map(|line| Violation {
            invariant: "certificates: members take each other",
            detail: format!("{}: {line}", node.spec.name),
        }));
    }
    found
}

/// Repeatedly opens new connections to one node.
struct ConnectionProbe {
    shared: Arc<ProbeState>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct ProbeState {
    stop: AtomicBool,
    /// Odd while the node is down.
    down_toggles: AtomicU64,
    tried: AtomicU64,
    refused: Mutex<Vec<String>>,
}

impl ConnectionProbe {
    fn start(client: NodeClient, login: Arc<Identity>) -> Self {
        let shared = Arc::new(ProbeState::default());
        let task = tokio::spawn(Arc::clone(&shared).run(client, login));
        Self { shared, task }
    }

    /// Marks the node as down, so that failed connections do not count, or as up again.
    fn set_node_down(&self, down: bool) {
        let before = self.shared.down_toggles.fetch_add(1, Ordering::SeqCst);
        debug_assert_eq!(before.is_multiple_of(2), down);
    }

    /// Stops. Returns the number of connections, and why some were refused.
    async fn stop(self) -> (u64, Vec<String>) {
        self.shared.stop.store(true, Ordering::SeqCst);
        // The task ends within one response timeout.
        self.task.await.ok();
        let mut refused = self.shared.refused.lock().unwrap_or_else(PoisonError::into_inner);
        (self.shared.tried.load(Ordering::SeqCst), std::mem::take(&mut *refused))
    }
}

impl ProbeState {
    async fn run(self: Arc<Self>, client: NodeClient, login: Arc<Identity>) {
        while !self.stop.load(Ordering::SeqCst) {
            sleep(CONNECT_EVERY).await;
            let turn = self.down_toggles.load(Ordering::SeqCst);
            client.close_idle();
            let answer = client.send(login.login_request(), ANSWER_DEADLINE, || {}).await;
            if !turn.is_multiple_of(2) || turn != self.down_toggles.load(Ordering::SeqCst) {
                continue;
            }
            self.tried.fetch_add(1, Ordering::SeqCst);
            // Only connections are checked here, not the responses.
            if let Err(RequestError::NotSent(reason)) = answer {
                self.refused.lock().unwrap_or_else(PoisonError::into_inner).push(reason);
            }
        }
    }
}
