//! Changes policies and API keys during the recorded load. Once a revocation is acknowledged, all
//! voters must reject later requests of that role; once an API key is replaced, all voters must reject
//! the old one.
//!
//! A follower may lag behind. Its lag can be measured.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, StatusCode};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::checker::Violation;
use crate::node_client::{ApiResponse, Asked, Identity, NodeClient, result_summary};
use crate::process::cluster::Cluster;
use crate::process::command::HarnessError;
use crate::rng::Rng;

/// The policy branch of these changes.
const BRANCH: &str = "turnover";
/// Hosts that are granted and revoked in turn.
const HOSTS: usize = 4;
/// Between two rounds.
const PAUSE: Duration = Duration::from_millis(150);
/// Pause between two tries of a change.
const RETRY_DELAY: Duration = Duration::from_millis(30);
/// Timeout of a change. Liveness is checked elsewhere.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// Response timeout.
const DEADLINE: Duration = Duration::from_secs(3);
/// Pause between two reads on the follower.
const FOLLOWER_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The follower must apply a revocation within this time.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The results of the changes.
#[derive(Debug, Default)]
pub struct PolicyChangeResult {
    /// Policies loaded.
    pub loads: u64,
    /// Revocations among them.
    pub revocations: u64,
    /// API keys replaced.
    pub rotations: u64,
    /// Logins that were repeated because a voter had refused the new token.
    pub refused_tokens: u64,
    /// Rounds that could not be completed, by their last error.
    pub failed_rounds: BTreeMap<String, u64>,
    /// Nanoseconds from the acknowledgement of a revocation until the follower applies it.
    pub follower_lags_ns: Vec<u64>,
    /// Requests that succeeded but should have been rejected.
    pub violations: Vec<Violation>,
}

/// Running policy changes.
pub struct PolicyChanges {
    stop: Arc<AtomicBool>,
    result: Arc<Mutex<PolicyChangeResult>>,
    task: JoinHandle<()>,
}

/// A host with its API key.
struct TestHost {
    login: String,
    key: String,
}

struct ChangeWorker {
    admin: Arc<Identity>,
    voters: Vec<Arc<NodeClient>>,
    follower: Option<Arc<NodeClient>>,
    hosts: Vec<TestHost>,
    stop: Arc<AtomicBool>,
    result: Arc<Mutex<PolicyChangeResult>>,
    rng: Rng,
}

impl PolicyChanges {
    /// Declares the policy branch with its hosts, and starts. With `with_follower` the follower's lag is
    /// measured, which is only meaningful without faults.
    ///
    /// # Errors
    /// When the branch cannot be declared.
    pub async fn start(
        cluster: &Cluster,
        with_follower: bool,
        rng: Rng,
    ) -> Result<Self, HarnessError> {
        Self::start_with_pause(cluster, with_follower, PAUSE, rng).await
    }

    pub(super) async fn start_with_pause(
        cluster: &Cluster,
        with_follower: bool,
        pause: Duration,
        rng: Rng,
    ) -> Result<Self, HarnessError> {
        let doors: Result<Vec<_>, _> =
            cluster.voters().into_iter().map(|position| cluster.client(position)).collect();
        // Use separate clients, because others may close their idle connections.
        let voters =
            doors?.iter().map(|client| Arc::new(client.with_node_id(client.node))).collect();
        let follower = match cluster.follower().filter(|_| with_follower) {
            Some(position) => Some(cluster.client(position)?),
            None => None,
        };
        let stop = Arc::new(AtomicBool::new(false));
        let turned = Arc::new(Mutex::new(PolicyChangeResult::default()));
        let mut rounds = ChangeWorker {
            admin: Arc::clone(&cluster.admin),
            voters,
            follower,
            hosts: Vec::new(),
            stop: Arc::clone(&stop),
            result: Arc::clone(&turned),
            rng,
        };
        rounds.declare().await.map_err(|error| HarnessError(format!("turnover: {error}")))?;
        let task = tokio::spawn(rounds.run(pause));
        Ok(Self { stop, result: turned, task })
    }

    /// Number of revocations so far.
    pub fn revocations(&self) -> u64 {
        self.result.lock().unwrap_or_else(PoisonError::into_inner).revocations
    }

    /// Stops after the current round and returns the results.
    pub async fn stop(self) -> PolicyChangeResult {
        self.stop.store(true, Ordering::SeqCst);
        // A panic of the task has already been reported.
        self.task.await.ok();
        std::mem::take(&mut *self.result.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ChangeWorker {
    async fn declare(&mut self) -> Result<(), String> {
        let mut text = format!(
            "- !policy\n  id: {BRANCH}\n  body:\n  - !variable secret\n  - !group readers\n  \
             - !permit\n    role: !group readers\n    privileges: [read, execute]\n    \
             resource: !variable secret\n"
        );
        text.extend((0..HOSTS).map(|host| format!("  - !host h{host}\n")));
        self.send_until_ok(self.admin.policy_request(text)).await?;
        let secret = format!("{BRANCH}/secret");
        self.send_until_ok(self.admin.write_request(&secret, "only for members")).await?;
        for host in 0..HOSTS {
            let login = format!("host/{BRANCH}/h{host}");
            let key = self.rotate(host).await?;
            self.hosts.push(TestHost { login, key });
        }
        Ok(())
    }

    async fn run(mut self, pause: Duration) {
        while !self.stop.load(Ordering::SeqCst) {
            let at = self.rng.index(self.hosts.len());
            if let Err(error) = self.round(at).await {
                // Not a violation here: liveness is checked elsewhere.
                *self.result().failed_rounds.entry(error).or_default() += 1;
                // A rotation without a response may have replaced the key.
                if let Ok(key) = self.rotate(at).await {
                    self.hosts[at].key = key;
                }
            }
            sleep(pause).await;
        }
    }

    /// Grants, uses and revokes the role of one host, and replaces its API key.
    async fn round(&mut self, at: usize) -> Result<(), String> {
        self.change_membership(at, "grant").await?;
        let read = self.successful_read(at).await?;

        self.change_membership(at, "revoke").await?;
        let acknowledged = Instant::now();
        self.result().revocations += 1;
        for client in &self.voters {
            self.expect_failure("a read with a revoked role", client, read.clone()).await;
        }
        if let Some(follower) = self.follower.clone() {
            let lag = self.follower_lag(&follower, read, acknowledged).await;
            self.result().follower_lags_ns.push(lag);
        }

        let old = self.login(at);
        self.hosts[at].key = self.rotate(at).await?;
        self.result().rotations += 1;
        for client in &self.voters {
            self.expect_failure("a login with a replaced API key", client, old.login_request())
                .await;
        }
        self.send_until_ok(self.login(at).login_request()).await.map(drop)
    }

    /// Logs in again after a 401, as clients do: a voter with a wrong clock issues tokens that the others refuse.
    async fn successful_read(&self, at: usize) -> Result<Asked, String> {
        let (subject, deadline) = (self.login(at), Instant::now() + CHANGE_TIMEOUT);
        loop {
            subject.store_token(&self.send_until_ok(subject.login_request()).await?);
            let read = subject.read_request(&format!("{BRANCH}/secret"), None);
            let may_log_in =
                |status| status == StatusCode::UNAUTHORIZED && Instant::now() < deadline;
            let answer =
                self.send_until(read.clone(), |status| status.is_success() || may_log_in(status));
            if answer.await?.status.is_success() {
                return Ok(read);
            }
            self.result().refused_tokens += 1;
            sleep(RETRY_DELAY).await;
        }
    }

    fn login(&self, at: usize) -> Identity {
        let subject = &self.hosts[at];
        Identity::new(self.admin.account(), &subject.login, &subject.key)
    }

    async fn change_membership(&self, at: usize, tag: &str) -> Result<(), String> {
        let text =
            format!("- !{tag}\n  role: !group {BRANCH}/readers\n  member: !host {BRANCH}/h{at}\n");
        let path = format!("/policies/{}/policy/root", self.admin.account());
        let request = Asked::new(Method::PATCH, path, text).with_idempotency_key(new_key());
        self.send_until_ok(self.admin.authorize(request)).await?;
        self.result().loads += 1;
        Ok(())
    }

    /// Replaces a host's API key.
    async fn rotate(&self, at: usize) -> Result<String, String> {
        let account = self.admin.account();
        let path = format!("/authn/{account}/api_key?role=host:{BRANCH}%2Fh{at}");
        let request = Asked::new(Method::PUT, path, Bytes::new()).with_idempotency_key(new_key());
        Ok(self.send_until_ok(self.admin.authorize(request)).await?.text())
    }

    async fn send_until_ok(&self, request: Asked) -> Result<ApiResponse, String> {
        self.send_until(request, |status| status.is_success()).await
    }

    /// Sends a request to all voters in turn until a response has such a status.
    async fn send_until(
        &self,
        request: Asked,
        is_final: impl Fn(StatusCode) -> bool,
    ) -> Result<ApiResponse, String> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        for client in self.voters.iter().cycle() {
            let answer = client.send(request.clone(), DEADLINE, || {}).await;
            match answer {
                Ok(answer) if is_final(answer.status) => return Ok(answer),
                other if Instant::now() >= deadline => {
                    return Err(format!("{}: {}", request.path(), result_summary(&other)));
                }
                Ok(_) | Err(_) => sleep(RETRY_DELAY).await,
            }
        }
        Err("there is no voter".to_owned())
    }

    /// Sends a request that must not succeed. No response is fine, too.
    async fn expect_failure(&self, what: &str, client: &NodeClient, request: Asked) {
        if let Ok(answer) = client.send(request, DEADLINE, || {}).await
            && answer.status.is_success()
        {
            let detail = format!("{what} succeeded on node {}", client.node);
            self.result().violations.push(Violation { invariant: "T8 revocation", detail });
        }
    }

    /// Nanoseconds from the acknowledgement until the follower rejects the read.
    async fn follower_lag(&self, follower: &NodeClient, read: Asked, acknowledged: Instant) -> u64 {
        loop {
            let elapsed = acknowledged.elapsed();
            let answer = follower.send(read.clone(), DEADLINE, || {}).await;
            let rejects = answer.as_ref().is_ok_and(|answer| answer.status.is_client_error());
            if rejects || elapsed > FOLLOWER_TIMEOUT {
                if !rejects {
                    let answer = result_summary(&answer);
                    let detail = format!("the follower's response after {elapsed:?} is {answer}");
                    self.result().violations.push(Violation { invariant: "T8 revocation", detail });
                }
                // The lag ends at the latest when this read was sent.
                return u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
            }
            sleep(FOLLOWER_POLL_INTERVAL).await;
        }
    }

    fn result(&self) -> std::sync::MutexGuard<'_, PolicyChangeResult> {
        self.result.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Without an idempotency key, a delayed first attempt could undo a revocation, or replace the API key once more.
fn new_key() -> String {
    static CHANGES: AtomicU64 = AtomicU64::new(0);
    format!("{BRANCH}-change-{:016}", CHANGES.fetch_add(1, Ordering::Relaxed))
}
