//! The load generator. In a closed loop each client sends its next request when the last one is answered, which finds
//! the peak rate. In an open loop requests start at a fixed rate, and latency counts from the planned start, so that
//! a stall also counts for all requests that were due meanwhile.
//!
//! The generator runs on threads of its own, each with a single-threaded runtime, apart from the set-up code.

mod pacer;

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::error::BenchError;
use crate::metrics::histogram::Histogram;
use crate::wire::{Connection, Endpoint, Protocol, Request, RequestOutcome};

use pacer::DueQueue;
pub use pacer::Schedule;

/// The share of the peak rate at which latency is measured.
pub const OPEN_LOOP_SHARE: f64 = 0.7;
/// How long to wait for outstanding responses after the load has stopped.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// What one client sends, over and over, on a connection of its own.
#[derive(Clone)]
pub struct Client {
    /// Where to.
    pub endpoint: Endpoint,
    /// How.
    pub protocol: Protocol,
    /// In turn. Never empty.
    pub requests: Vec<Request>,
}

impl Client {
    /// Distributes the requests over `count` clients.
    pub fn distribute(
        endpoint: &Endpoint,
        protocol: Protocol,
        requests: impl IntoIterator<Item = Request>,
        count: usize,
    ) -> Vec<Self> {
        let mut clients =
            vec![Self { endpoint: endpoint.clone(), protocol, requests: Vec::new() }; count];
        for (number, request) in requests.into_iter().enumerate() {
            clients[number % count].requests.push(request);
        }
        clients
    }
}

/// When requests start.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LoopKind {
    /// As soon as the client has its response.
    Closed,
    /// Evenly spaced, at this total rate per second.
    Open(f64),
}

/// A load to run.
#[derive(Clone)]
pub struct LoadPlan {
    /// One connection each.
    pub clients: Vec<Client>,
    /// Closed or open loop.
    pub loop_kind: LoopKind,
    /// Not measured.
    pub warm_up: Duration,
    /// Measured.
    pub measured: Duration,
    /// Generator threads.
    pub threads: usize,
}

/// What was measured after the warm-up.
pub struct LoadResult {
    /// Requests that succeeded.
    pub succeeded: u64,
    /// Requests that failed.
    pub failed: u64,
    /// What the first failure said.
    pub first_failure: Option<String>,
    /// Of the requests that succeeded.
    pub latencies: Histogram,
    /// The length of the measured part.
    pub elapsed: Duration,
}

impl LoadResult {
    /// Successes per second.
    pub fn rate(&self) -> f64 {
        self.succeeded as f64 / self.elapsed.as_secs_f64()
    }

    /// Fails if the server with this name has refused any request.
    pub(crate) fn without_failures(mut self, name: &str) -> Result<Self, BenchError> {
        let Some(first) = self.first_failure.take() else { return Ok(self) };
        let (failed, sent) = (self.failed, self.failed + self.succeeded);
        Err(BenchError::TooManyFailures { name: name.to_owned(), failed, sent, first })
    }
}

const WARMING: u8 = 0;
const MEASURING: u8 = 1;
const STOPPED: u8 = 2;

/// The part of the run that all threads look at.
#[derive(Default)]
struct Phase(AtomicU8);

impl Phase {
    fn current(&self) -> u8 {
        self.0.load(Ordering::Acquire)
    }

    fn enter(&self, phase: u8) {
        self.0.store(phase, Ordering::Release);
    }
}

/// Counts of one client; merged at the end.
#[derive(Default)]
struct ClientStats {
    latencies: Histogram,
    failed: u64,
    first_failure: Option<String>,
}

impl ClientStats {
    fn record(&mut self, reply: RequestOutcome, latency: Duration) {
        match reply {
            RequestOutcome::Success => self.latencies.record(latency),
            RequestOutcome::Failure(text) => {
                self.failed += 1;
                self.first_failure.get_or_insert(text);
            }
        }
    }

    fn merge(&mut self, other: Self) {
        self.latencies.merge(&other.latencies);
        self.failed += other.failed;
        if self.first_failure.is_none() {
            self.first_failure = other.first_failure;
        }
    }
}

/// The rate of a closed loop at Conclave, in which no request may fail.
pub(crate) async fn peak_rate(
    clients: &[Client],
    warm_up: Duration,
    measured: Duration,
) -> Result<f64, BenchError> {
    let plan = LoadPlan {
        clients: clients.to_vec(),
        loop_kind: LoopKind::Closed,
        warm_up,
        measured,
        threads: 1,
    };
    Ok(run(plan, async || {}).await?.without_failures("conclave")?.rate())
}

/// Runs a load. `at_edges` is called when the measured part begins and when it ends.
///
/// # Errors
/// A connection that breaks ends the run; refused requests are only counted.
pub async fn run(
    plan: LoadPlan,
    mut at_edges: impl AsyncFnMut(),
) -> Result<LoadResult, BenchError> {
    let phase = Arc::new(Phase::default());
    let stamps = Arc::new(AtomicU64::new(1));
    let threads = plan.threads.clamp(1, plan.clients.len().max(1));
    let mut shares: Vec<Vec<Client>> = (0..threads).map(|_| Vec::new()).collect();
    for (number, client) in plan.clients.into_iter().enumerate() {
        shares[number % threads].push(client);
    }
    let mut readies = Vec::new();
    let mut handles: Vec<JoinHandle<Result<ClientStats, BenchError>>> = Vec::new();
    for (number, share) in shares.into_iter().enumerate() {
        let (ready, is_ready) = oneshot::channel();
        readies.push(is_ready);
        let part = LoadThread {
            clients: share,
            schedule: match plan.loop_kind {
                LoopKind::Closed => None,
                LoopKind::Open(rate) => Some((rate / threads as f64, number as f64 / rate)),
            },
            phase: Arc::clone(&phase),
            stamp_counter: Arc::clone(&stamps),
        };
        let builder = std::thread::Builder::new().name(format!("load-{number}"));
        let handle = builder
            .spawn(move || part.run(ready))
            .map_err(BenchError::io("cannot start a thread"))?;
        handles.push(handle);
    }
    // A thread that fails drops its sender; its error is collected below.
    let mut connected = true;
    for ready in readies {
        connected &= ready.await.is_ok();
    }
    let mut elapsed = Duration::ZERO;
    if connected {
        tokio::time::sleep(plan.warm_up).await;
        at_edges().await;
        let start = Instant::now();
        phase.enter(MEASURING);
        tokio::time::sleep(plan.measured).await;
        elapsed = start.elapsed();
        phase.enter(STOPPED);
        at_edges().await;
    } else {
        phase.enter(STOPPED);
    }
    let mut tally = ClientStats::default();
    for handle in handles {
        let part = tokio::task::spawn_blocking(move || handle.join()).await;
        match part {
            Ok(Ok(outcome)) => tally.merge(outcome?),
            _ => return Err(BenchError::Usage("a generator thread panicked".to_owned())),
        }
    }
    Ok(LoadResult {
        succeeded: tally.latencies.len(),
        failed: tally.failed,
        first_failure: tally.first_failure,
        latencies: tally.latencies,
        elapsed,
    })
}

/// The clients of one generator thread.
struct LoadThread {
    clients: Vec<Client>,
    /// Rate per second and offset in seconds of this thread's share.
    schedule: Option<(f64, f64)>,
    phase: Arc<Phase>,
    stamp_counter: Arc<AtomicU64>,
}

impl LoadThread {
    fn run(self, ready: oneshot::Sender<()>) -> Result<ClientStats, BenchError> {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(BenchError::io("cannot build a runtime"))?
            .block_on(self.drive(ready))
    }

    async fn drive(self, ready: oneshot::Sender<()>) -> Result<ClientStats, BenchError> {
        let mut opened = Vec::with_capacity(self.clients.len());
        for client in self.clients {
            let connection = Connection::open(&client.endpoint, client.protocol).await.map_err(
                BenchError::io(format!("cannot connect to {}", client.endpoint.address)),
            )?;
            opened.push((connection, client.requests));
        }
        if ready.send(()).is_err() {
            return Ok(ClientStats::default());
        }
        let queue = Arc::new(DueQueue::default());
        let mut tasks = JoinSet::new();
        for (connection, requests) in opened {
            let sender = ClientLoop {
                connection,
                requests,
                next_request: 0,
                stamp_counter: Arc::clone(&self.stamp_counter),
                phase: Arc::clone(&self.phase),
            };
            if self.schedule.is_some() {
                tasks.spawn(sender.open_loop(Arc::clone(&queue)));
            } else {
                tasks.spawn(sender.closed_loop());
            }
        }
        if let Some((rate, offset)) = self.schedule {
            let schedule = Schedule::new(Instant::now() + Duration::from_secs_f64(offset), rate);
            let phase = &self.phase;
            pacer::enqueue_due(schedule, &queue, || phase.current() == STOPPED)
                .await
                .map_err(BenchError::io("cannot pace requests"))?;
        }
        let mut all = ClientStats::default();
        let collect = async {
            while let Some(outcome) = tasks.join_next().await {
                match outcome {
                    Ok(tally) => all.merge(tally.map_err(BenchError::io("a connection broke"))?),
                    Err(error) => {
                        return Err(BenchError::Usage(format!("a client ended: {error}")));
                    }
                }
                if self.phase.current() == STOPPED {
                    break;
                }
            }
            Ok(())
        };
        collect.await?;
        // The first client that ended after the stop begins the drain of the others.
        let drain = async {
            while let Some(outcome) = tasks.join_next().await {
                if let Ok(tally) = outcome {
                    all.merge(tally.map_err(BenchError::io("a connection broke"))?);
                }
            }
            Ok(())
        };
        match tokio::time::timeout(DRAIN_TIMEOUT, drain).await {
            Ok(done) => done.map(|()| all),
            Err(_) => Err(BenchError::Usage(
                "some requests had no response 10 s after the load".to_owned(),
            )),
        }
    }
}

/// One client at work.
struct ClientLoop {
    connection: Connection,
    requests: Vec<Request>,
    next_request: usize,
    stamp_counter: Arc<AtomicU64>,
    phase: Arc<Phase>,
}

impl ClientLoop {
    async fn send(&mut self) -> std::io::Result<RequestOutcome> {
        let turn = self.next_request % self.requests.len();
        self.next_request += 1;
        let request = &mut self.requests[turn];
        request.stamp(self.stamp_counter.fetch_add(1, Ordering::Relaxed));
        self.connection.exchange(request).await
    }

    async fn closed_loop(mut self) -> std::io::Result<ClientStats> {
        let mut tally = ClientStats::default();
        loop {
            let start = Instant::now();
            let reply = self.send().await?;
            match self.phase.current() {
                WARMING => {}
                MEASURING => tally.record(reply, start.elapsed()),
                _ => return Ok(tally),
            }
        }
    }

    /// Sends due requests, however late, until the queue is closed and empty.
    async fn open_loop(mut self, queue: Arc<DueQueue>) -> std::io::Result<ClientStats> {
        let mut tally = ClientStats::default();
        while let Some(intended) = queue.next().await {
            let measured = self.phase.current() != WARMING;
            let reply = self.send().await?;
            if measured {
                tally.record(reply, intended.elapsed());
            }
        }
        Ok(tally)
    }
}
