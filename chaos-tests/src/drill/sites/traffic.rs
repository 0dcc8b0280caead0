//! The clients of a trial. They never retry, and each write sets another variable, so its fate can be looked up.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use http::StatusCode;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::node_client::{Identity, NodeClient, result_summary};
use crate::process::cluster::HEALTH_TIMEOUT;
use crate::process::command::HarnessError;

/// The maximum number of writes in a trial.
pub(super) const VARIABLES: usize = 4_000;
/// A variable that always has a value, and that the writers do not change.
pub(super) const MARKER: &str = "sites/marker";
const PAUSE: Duration = Duration::from_millis(100);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn variable(number: usize) -> String {
    format!("sites/{number}")
}

/// Where a client sends its requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Balancer,
    /// Directly to a voter of the site that was active when the trial started.
    OldSite,
    /// Directly to a voter of the other site.
    NewSite,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Call {
    /// With the number of its variable.
    Write(usize),
    Read,
    Login,
}

#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) route: Route,
    pub(super) call: Call,
    pub(super) sent: Instant,
    pub(super) done: Instant,
    pub(super) status: Option<StatusCode>,
    pub(super) failure: Option<String>,
}

impl Record {
    pub(super) fn is_write(&self) -> bool {
        matches!(self.call, Call::Write(_))
    }

    pub(super) fn is_acknowledged_write(&self) -> bool {
        self.is_write() && self.failure.is_none()
    }
}

pub(super) struct Traffic {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

struct Shared {
    identity: Arc<Identity>,
    value: String,
    next_variable: AtomicUsize,
    is_stopped: AtomicBool,
    /// In the order of completion.
    records: watch::Sender<Vec<Record>>,
}

impl Traffic {
    /// Every write sets `value`, which must differ from that of earlier trials.
    pub(super) fn new(identity: Arc<Identity>, value: String) -> Self {
        let (next_variable, is_stopped, records) = Default::default();
        let shared = Arc::new(Shared { identity, value, next_variable, is_stopped, records });
        Self { shared, clients: JoinSet::new() }
    }

    pub(super) fn add_writer(&mut self, route: Route, client: NodeClient) {
        let shared = Arc::clone(&self.shared);
        let numbers =
            std::iter::repeat_with(move || shared.next_variable.fetch_add(1, Ordering::Relaxed));
        let calls = numbers.take_while(|number| *number < VARIABLES).map(Call::Write);
        self.clients.spawn(Arc::clone(&self.shared).send(route, client, calls));
    }

    pub(super) fn add_reader(&mut self, route: Route, client: NodeClient) {
        let calls = [Call::Read, Call::Login].into_iter().cycle();
        self.clients.spawn(Arc::clone(&self.shared).send(route, client, calls));
    }

    pub(super) fn records(&self) -> Vec<Record> {
        self.shared.records.borrow().clone()
    }

    /// Waits for a request that meets a condition, and returns when the first one completed.
    pub(super) async fn wait_for(
        &self,
        what: &str,
        condition: impl Fn(&Record) -> bool,
    ) -> Result<Instant, HarnessError> {
        let (mut records, mut done) = (self.shared.records.subscribe(), None);
        let found = records.wait_for(|records| {
            done = records.iter().find(|record| condition(record)).map(|record| record.done);
            done.is_some()
        });
        timeout(HEALTH_TIMEOUT, found).await.ok();
        done.ok_or_else(|| {
            let last = self.records().into_iter().rev().find_map(|record| record.failure);
            HarnessError(format!(
                "timed out waiting for {what}; last failure: {}",
                last.as_deref().unwrap_or("none")
            ))
        })
    }

    /// Waits until a write that is sent from now on is acknowledged.
    pub(super) async fn next_write(&self, route: Route) -> Result<Instant, HarnessError> {
        let now = Instant::now();
        let is_next = |record: &Record| {
            record.route == route && record.is_acknowledged_write() && record.sent >= now
        };
        self.wait_for(&format!("a write on the route {route:?}"), is_next).await
    }

    /// The longest time between two acknowledged writes that ended after `start`.
    pub(super) fn longest_pause(&self, start: Instant) -> Duration {
        let mut writes = self.records();
        writes.retain(Record::is_acknowledged_write);
        let pairs = writes.windows(2).filter(|pair| pair[1].done >= start);
        pairs.map(|pair| pair[1].done - pair[0].done).max().unwrap_or_default()
    }

    /// Waits for the requests in flight.
    pub(super) async fn stop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        std::mem::take(&mut self.clients).join_all().await;
    }
}

impl Shared {
    async fn send(
        self: Arc<Self>,
        route: Route,
        client: NodeClient,
        calls: impl Iterator<Item = Call>,
    ) {
        for call in calls {
            if self.is_stopped.load(Ordering::Relaxed) {
                return;
            }
            let request = match call {
                Call::Write(number) => {
                    self.identity.write_request(&variable(number), self.value.clone())
                }
                Call::Read => self.identity.read_request(MARKER, None),
                Call::Login => self.identity.login_request(),
            };
            let sent = Instant::now();
            let result = client.send(request, RESPONSE_TIMEOUT, || {}).await;
            let status = result.as_ref().ok().map(|response| response.status);
            let failure =
                status.is_none_or(|status| !status.is_success()).then(|| result_summary(&result));
            self.records.send_modify(|records| {
                records.push(Record { route, call, sent, done: Instant::now(), status, failure });
            });
            sleep(PAUSE).await;
        }
    }
}
