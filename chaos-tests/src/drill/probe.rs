//! Monitors of a trial: whether the follower serves, and the terms and leaders of all nodes.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_raft::SKIPPED_TERMS;
use conclave_server::admin::protocol::AdminStatus;
use futures::future::join_all;
use http::StatusCode;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::report::DrillReport;
use super::steps::highest_term;
use crate::checker::Violation;
use crate::checker::terms::{TermChecker, TermSample};
use crate::node_client::{Identity, NodeClient};
use crate::process::cluster::{Cluster, status};
use crate::process::command::HarnessError;

/// Pause between two probes of the follower.
const PROBE_INTERVAL: Duration = Duration::from_millis(40);
/// A slower response of the follower counts as a failure.
const PROBE_DEADLINE: Duration = Duration::from_secs(1);
/// How often the terms of all nodes are read.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Repeatedly logs in and reads on a follower.
pub struct FollowerProbe {
    shared: Arc<ProbeShared>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct ProbeShared {
    stop: AtomicBool,
    tried: AtomicU64,
    failures: Mutex<Vec<String>>,
}

impl FollowerProbe {
    /// Starts probing the first follower, with its own connections.
    ///
    /// # Errors
    /// When the cluster has no follower.
    pub fn start(cluster: &Cluster, secret: Arc<str>) -> Result<Self, HarnessError> {
        let follower = cluster.follower().ok_or_else(|| HarnessError::new("no follower"))?;
        let client = cluster.client(follower)?;
        let (client, login) = (client.with_node_id(client.node), Arc::clone(&cluster.admin));
        let pace = (PROBE_INTERVAL.max(cluster.poll_interval), cluster.timeout(PROBE_DEADLINE));
        let shared = Arc::new(ProbeShared::default());
        let task = tokio::spawn(Arc::clone(&shared).run(client, login, secret, pace));
        Ok(Self { shared, task })
    }

    /// Stops probing and adds the results to a report. `context` comes before each failure.
    pub async fn report(self, context: &str, report: &mut DrillReport) {
        let (tried, failures) = self.stop().await;
        report.follower_probes += tried;
        report.follower_read_failures += failures.len() as u64;
        report.add_violations(failures.into_iter().take(3).map(|failure| Violation {
            invariant: "G7 followers serve",
            detail: format!("{context}{failure}"),
        }));
    }

    /// Stops probing. Returns the number of probes and the errors of failed ones.
    pub async fn stop(self) -> (u64, Vec<String>) {
        self.shared.stop.store(true, Ordering::SeqCst);
        // The task ends within one response timeout.
        self.task.await.ok();
        let mut failures = self.shared.failures.lock().unwrap_or_else(PoisonError::into_inner);
        (self.shared.tried.load(Ordering::SeqCst), std::mem::take(&mut *failures))
    }
}

impl ProbeShared {
    async fn run(
        self: Arc<Self>,
        client: NodeClient,
        login: Arc<Identity>,
        secret: Arc<str>,
        (pause, deadline): (Duration, Duration),
    ) {
        let mut ticks = interval(pause);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.stop.load(Ordering::SeqCst) {
            ticks.tick().await;
            for (what, request) in
                [("login", login.login_request()), ("read", login.read_request(&secret, None))]
            {
                self.tried.fetch_add(1, Ordering::SeqCst);
                let failure = match client.send(request, deadline, || {}).await {
                    Ok(answer) if answer.status == StatusCode::OK => continue,
                    Ok(answer) => format!("{what}: {}", answer.summary()),
                    Err(error) => format!("{what}: {error}"),
                };
                self.failures.lock().unwrap_or_else(PoisonError::into_inner).push(failure);
            }
        }
    }
}

/// Samples the terms of all nodes during a drill.
pub struct TermMonitor {
    terms: Arc<Mutex<TermChecker>>,
    folders: Arc<Mutex<Vec<PathBuf>>>,
    first_term: u64,
    /// When each term was first seen.
    first_seen: Arc<Mutex<BTreeMap<u64, Instant>>>,
    task: JoinHandle<()>,
}

impl TermMonitor {
    /// Starts sampling, and waits until the cluster is healthy.
    ///
    /// # Errors
    /// When it does not get healthy.
    pub async fn start(cluster: &mut Cluster) -> Result<Self, HarnessError> {
        let terms = Arc::new(Mutex::new(TermChecker::default()));
        let folders = cluster.nodes.iter().map(|node| node.spec.data()).collect();
        let folders: Arc<Mutex<Vec<PathBuf>>> = Arc::new(Mutex::new(folders));
        let (shared, watched) = (Arc::clone(&terms), Arc::clone(&folders));
        let first_seen: Arc<Mutex<BTreeMap<u64, Instant>>> = Arc::default();
        let seen = Arc::clone(&first_seen);
        let task = tokio::spawn(async move {
            let mut ticks = interval(SAMPLE_INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                let now = watched.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let statuses = join_all(now.into_iter().map(status)).await;
                let mut terms = shared.lock().unwrap_or_else(PoisonError::into_inner);
                let mut seen = seen.lock().unwrap_or_else(PoisonError::into_inner);
                for status in statuses.iter().flatten() {
                    terms.observe(sample(status));
                    seen.entry(status.term).or_insert_with(Instant::now);
                }
            }
        });
        let first_term = highest_term(&cluster.wait_healthy().await?);
        Ok(Self { terms, folders, first_term, first_seen, task })
    }

    /// Samples another node, too.
    pub fn add_node(&self, data: PathBuf) {
        self.folders.lock().unwrap_or_else(PoisonError::into_inner).push(data);
    }

    /// Stops sampling, and adds the elections and violations to a report. Returns when each election was noticed.
    pub async fn stop(self, report: &mut DrillReport) -> Vec<Instant> {
        self.task.abort();
        // The task was aborted, so its result does not matter.
        self.task.await.ok();
        let mut terms = self.terms.lock().unwrap_or_else(PoisonError::into_inner);
        let terms = std::mem::take(&mut *terms);
        report.add_violations(terms.into_violations());
        let seen = self.first_seen.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut elections, mut previous) = (Vec::new(), self.first_term);
        for (term, at) in seen.range(previous + 1..) {
            // A term can end between two samples.
            let count = Some(term - previous).filter(|count| *count < SKIPPED_TERMS.start);
            elections.extend((0..count.unwrap_or(1)).map(|_| *at));
            previous = *term;
        }
        report.elections += elections.len() as u64;
        elections
    }
}

fn sample(status: &AdminStatus) -> TermSample {
    TermSample {
        node: status.node_id,
        incarnation: u64::from(status.pid),
        term: status.term,
        // Promises to peers are not visible from outside.
        promised_term: 0,
        is_leader: status.part == "leader",
        applied: status.applied,
    }
}
