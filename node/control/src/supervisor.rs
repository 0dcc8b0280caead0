//! Runs jobs within their scopes: waits for their triggers, repeats failed rounds, and stops the node if one panics.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use conclave_api_core::rehearsal;
use conclave_common::exit::{Exit, Failure};
use conclave_raft::ReadError;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::task::coop::consume_budget;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use crate::backoff::Backoff;
use crate::board::Slot;
use crate::control::Control;
use crate::job::{Job, Next};
use crate::spec::{Scope, Spec};
use crate::tenure::{LONG_WAIT, Tenure};

/// Shorter pauses wait for other members, so they stay the same if the time of jobs runs faster than Raft's.
const UNSCALED_MAX: Duration = Duration::from_secs(1);

/// A job at work. It ends only with the reason to stop the node.
type Running = BoxFuture<'static, Failure>;

/// A row in the table of a node's jobs.
pub struct Row {
    spec: Spec,
    start: Box<dyn Fn(Control) -> Running + Send + Sync>,
}

impl Row {
    /// `create` is called whenever the job's scope begins.
    pub fn new<J: Job>(create: impl Fn() -> J + Send + Sync + 'static) -> Self {
        Self { spec: J::SPEC, start: Box::new(move |control| run(create(), control).boxed()) }
    }

    /// The name of the job.
    pub fn name(&self) -> &'static str {
        self.spec.name
    }

    /// Lets the job make progress only while `is_alive` holds. A simulated process can end in the middle of a round.
    #[must_use]
    pub fn only_while(self, is_alive: impl Fn() -> bool + Clone + Send + Sync + 'static) -> Self {
        let start = move |control| {
            let (mut job, is_alive) = ((self.start)(control), is_alive.clone());
            std::future::poll_fn(move |context| {
                if is_alive() { job.poll_unpin(context) } else { std::task::Poll::Pending }
            })
            .boxed()
        };
        Self { spec: self.spec, start: Box::new(start) }
    }
}

/// Runs jobs until it is dropped.
pub struct Supervisor {
    groups: JoinSet<Failure>,
    /// The groups that no request depends on.
    background: Vec<AbortHandle>,
}

impl Supervisor {
    /// Starts the jobs of a table.
    pub fn start(control: &Control, table: impl IntoIterator<Item = Row>) -> Self {
        let mut by_lifetime: BTreeMap<(Scope, bool), Vec<Row>> = BTreeMap::new();
        for row in table {
            control.shared.board.slot(row.spec);
            by_lifetime.entry((row.spec.scope, row.spec.serves_requests)).or_default().push(row);
        }
        let mut supervisor = Self { groups: JoinSet::new(), background: Vec::new() };
        for ((scope, serves_requests), rows) in by_lifetime {
            let group = supervisor.groups.spawn(run_group(control.clone(), scope, rows));
            supervisor.background.extend((!serves_requests).then_some(group));
        }
        supervisor.background.push(supervisor.groups.spawn(retry_after_elections(control.clone())));
        supervisor
    }

    /// Waits until a job panics or asks to stop the node.
    pub async fn fault(&mut self) -> Failure {
        next_fault(&mut self.groups).await
    }

    /// Cancels the jobs that no request depends on.
    pub fn drain(&self) {
        self.background.iter().for_each(AbortHandle::abort);
    }
}

async fn next_fault(tasks: &mut JoinSet<Failure>) -> Failure {
    loop {
        match tasks.join_next().await {
            Some(Ok(failure)) => return failure,
            Some(Err(error)) if error.is_panic() => return Failure::new(Exit::Fault, error),
            Some(Err(_cancelled)) => {}
            None => std::future::pending().await,
        }
    }
}

async fn run_group(control: Control, scope: Scope, rows: Vec<Row>) -> Failure {
    let (raft, state) = (control.raft(), control.state());
    loop {
        let tenure = Tenure::begin(scope, raft, state).await;
        let mut jobs = JoinSet::new();
        for row in &rows {
            let job = (row.start)(Control { tenure: Some(tenure), ..control.clone() });
            let name = row.spec.name;
            jobs.spawn(AssertUnwindSafe(job).catch_unwind().map(move |ended| {
                let text =
                    format!("the job {name} has panicked; report this, and restart the node");
                ended.unwrap_or_else(|_panic| Failure::new(Exit::Fault, text))
            }));
        }
        tokio::select! {
            biased;
            failure = next_fault(&mut jobs) => return failure,
            () = tenure.ended(raft, state, control.shared.cadence) => jobs.shutdown().await,
        }
    }
}

/// Most failures of jobs end with an election, and their warnings should not outlast it by a backoff.
async fn retry_after_elections(control: Control) -> Failure {
    loop {
        control.raft().wait_leadership_change(control.raft().leadership()).await;
        control.shared.board.wake(Slot::is_retrying);
        // The wait returns at once after Raft has stopped.
        sleep(UNSCALED_MAX).await;
    }
}

/// Marks the job as inactive when it is cancelled.
struct Active(Arc<Slot>);

impl Drop for Active {
    fn drop(&mut self) {
        self.0.deactivate();
    }
}

async fn run<J: Job>(mut job: J, control: Control) -> Failure {
    let Spec { name, log_event, retry: (first, longest), .. } = J::SPEC;
    let Active(slot) = &Active(control.shared.board.slot(J::SPEC));
    if J::SPEC.is_external && rehearsal::is_active() {
        slot.suspend();
        return std::future::pending().await;
    }
    let mut backoff = Backoff::new(first, longest);
    loop {
        let applied = control.raft().applied_index();
        slot.begin_round();
        let next = job.round(&control).await;
        match &next {
            Ok(Next::Degraded(reason)) => {
                backoff.reset();
                if slot.failed(reason, true) {
                    tracing::warn!(job = name, reason, "job.degraded");
                }
            }
            Ok(_) => {
                backoff.reset();
                slot.succeeded();
            }
            Err(error) => {
                if slot.failed(&error.message, false) {
                    tracing::warn!(job = name, %error, "{log_event}; will retry");
                }
            }
        }
        let pause = match next {
            Ok(Next::Idle | Next::Degraded(_)) => None,
            Ok(Next::After(pause)) => Some(pause),
            Ok(Next::Done) => std::future::pending().await,
            Ok(Next::StopNode(failure)) => return failure,
            Err(_) => Some(backoff.fail().min(job.longest_pause())),
        };
        tokio::select! {
            biased;
            () = slot.wake.notified() => {}
            () = wait(&mut job, &control, pause, applied) => {}
        }
        // A trigger that is always ready must not keep other tasks from running.
        consume_budget().await;
    }
}

/// Waits for the end of a pause, or else for one of the job's own triggers.
async fn wait<J: Job>(job: &mut J, control: &Control, pause: Option<Duration>, applied: u64) {
    let scaled = |time: Duration| (time / control.shared.host.speed()).max(time.min(UNSCALED_MAX));
    match pause {
        Some(Duration::ZERO) => return,
        Some(pause) => return sleep(scaled(pause)).await,
        None => {}
    }
    let period = async {
        match J::SPEC.period {
            Some(period) => control.shared.cadence.next_round(scaled(period)).await,
            None => std::future::pending().await,
        }
    };
    let entry = async {
        let next = control.raft().wait_applied(applied + 1, LONG_WAIT);
        if !J::SPEC.follows_log || matches!(next.await, Err(ReadError::Closed)) {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        biased;
        () = entry => {}
        () = job.event(control) => {}
        () = period => {}
    }
}
