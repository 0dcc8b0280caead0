//! Sends the requests through the load balancer, and counts their results by phase and kind of work.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use crate::drill::results::{Percentiles, WorkResult};
use crate::drill::steps::{DrillOptions, RECOVERY_TIMEOUT};
use crate::node_client::{ApiResponse, Asked, LONG_REQUEST_TIMEOUT, NodeClient, result_summary};
use crate::rng::Rng;

/// The work of the client that misbehaves, which may fail.
pub(super) const FLOOD: &str = "the flood itself";
const FLOOD_CONNECTIONS: usize = 100;
/// On a shared machine, all rates are divided by this.
const SHARED_MACHINE_DIVISOR: u8 = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Tally {
    nanos: Vec<u64>,
    failures: Vec<String>,
    unknown: usize,
    retried_after: BTreeMap<String, usize>,
}

/// When some work began.
#[derive(Clone, Copy)]
pub(super) struct Start(&'static str, Instant);

pub(super) struct Recorder {
    client: NodeClient,
    phase: Cell<&'static str>,
    /// Each request of the phase holds a receiver.
    requests: RefCell<watch::Sender<()>>,
    has_ended: Cell<bool>,
    /// Whether a request is repeated after a server error, which a fault can cause. A conflict is never repeated.
    retries: bool,
    divisor: u8,
    rng: RefCell<Rng>,
    tallies: RefCell<BTreeMap<(&'static str, String), Tally>>,
}

impl Recorder {
    pub(super) fn new(client: NodeClient, phase: &'static str, options: &DrillOptions) -> Self {
        Self {
            client,
            phase: Cell::new(phase),
            requests: RefCell::default(),
            has_ended: Cell::new(false),
            retries: !options.faults.is_empty(),
            divisor: if options.shared_machine { SHARED_MACHINE_DIVISOR } else { 1 },
            rng: RefCell::new(Rng::new(options.seed)),
            tallies: RefCell::default(),
        }
    }

    /// Returns when the requests of the previous phase have ended, so that the new one does not affect them.
    pub(super) async fn begin(&self, phase: &'static str) {
        eprintln!("company: {phase}");
        self.phase.set(phase);
        self.requests.take().closed().await;
    }

    pub(super) fn end(&self) {
        self.has_ended.set(true);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.get()
    }

    pub(super) fn start(&self) -> Start {
        Start(self.phase.get(), Instant::now())
    }

    fn tally(&self, phase: &'static str, work: &str) -> RefMut<'_, Tally> {
        RefMut::map(self.tallies.borrow_mut(), |all| {
            all.entry((phase, work.to_owned())).or_default()
        })
    }

    pub(super) fn count(&self, work: &str, Start(phase, at): Start, failure: Option<String>) {
        let mut tally = self.tally(phase, work);
        tally.nanos.push(at.elapsed().as_nanos().try_into().unwrap_or(u64::MAX));
        tally.failures.extend(failure);
    }

    /// Returns the response if the request has succeeded.
    pub(super) async fn send(&self, work: &str, request: Asked) -> Option<ApiResponse> {
        self.exchange(&self.client, self.retries && work != FLOOD, work, request).await
    }

    /// The same for an edge, without retries, because no fault of the cluster may affect it.
    pub(super) async fn send_to(
        &self,
        edge: &NodeClient,
        work: &str,
        request: Asked,
    ) -> Option<ApiResponse> {
        self.exchange(edge, false, work, request).await
    }

    async fn exchange(
        &self,
        client: &NodeClient,
        retries: bool,
        work: &str,
        mut request: Asked,
    ) -> Option<ApiResponse> {
        let start = self.start();
        let _in_progress = self.requests.borrow().subscribe();
        if retries {
            request = request.with_idempotency_key(self.rng.borrow_mut().next_u64().to_string());
        }
        let mut first_error = None;
        loop {
            let result = client.send(request.clone(), LONG_REQUEST_TIMEOUT, || {}).await;
            let status = result.as_ref().ok().map(|response| response.status);
            let is_unknown = status.is_none_or(|status| status.is_server_error());
            if is_unknown && first_error.is_none() {
                self.tally(start.0, work).unknown += 1;
            }
            if retries
                && is_unknown
                && first_error.get_or_insert_with(Instant::now).elapsed() < 2 * RECOVERY_TIMEOUT
            {
                let cause = result_summary(&result);
                *self.tally(start.0, work).retried_after.entry(cause).or_default() += 1;
                sleep(RETRY_PAUSE).await;
                continue;
            }
            let is_success = status.is_some_and(|status| status.is_success());
            self.count(work, start, (!is_success).then(|| result_summary(&result)));
            return result.ok().filter(|_| is_success);
        }
    }

    /// Calls `step` with 0, 1, 2 and so on, at most once in each period, until the drill ends.
    pub(super) async fn repeat<T>(&self, period_ms: u64, step: impl AsyncFn(usize) -> T) {
        let period_ms = period_ms * u64::from(self.divisor);
        let mut next =
            Instant::now() + Duration::from_millis(self.rng.borrow_mut().below(period_ms));
        let mut number = 0;
        while !self.has_ended() {
            if Instant::now() >= next {
                next = Instant::now() + Duration::from_millis(period_ms);
                step(number).await;
                number += 1;
            }
            sleep_until(next.min(Instant::now() + Duration::from_secs(1))).await;
        }
    }

    /// Sends requests on many connections, with only a short pause after a refusal.
    pub(super) async fn flood(&self, time: Duration, request: impl Fn(usize) -> Asked) {
        let (end, number) = (Instant::now() + time, Cell::new(0));
        let connection = async |_| {
            while Instant::now() < end {
                if self.send(FLOOD, request(number.replace(number.get() + 1))).await.is_none() {
                    sleep(RETRY_PAUSE).await;
                }
            }
        };
        join_all((0..FLOOD_CONNECTIONS / usize::from(self.divisor)).map(connection)).await;
    }

    pub(super) fn into_results(self) -> Vec<WorkResult> {
        let results =
            self.tallies.into_inner().into_iter().map(|((phase, work), tally)| WorkResult {
                phase,
                work,
                requests: tally.nanos.len(),
                failures: tally.failures.len(),
                unknown: tally.unknown,
                retried_after: tally.retried_after,
                ms: Percentiles::from_nanos(tally.nanos).unwrap_or_default(),
                first_failure: tally.failures.into_iter().next(),
            });
        results.collect()
    }
}
