//! The results of each job's rounds, from which its health is derived.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::spec::Spec;

/// Shorter failures, as during an election, need no operator.
const PATIENCE: Duration = Duration::from_secs(30);
/// Longer than any round needs, including the upload of a large backup.
const ROUND_TIME_MAX: Duration = Duration::from_hours(2);

/// How a job is doing on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Condition {
    /// This node is outside the job's scope.
    Inactive,
    /// It does not run, because this cluster is a rehearsal.
    Suspended,
    /// It needs no attention.
    Working,
    /// It keeps failing with this error.
    Failing(String),
    /// See [`crate::Next::Degraded`].
    Degraded(String),
}

/// The condition and the last results of a job.
#[derive(Debug, Clone)]
pub struct JobReport {
    /// The job.
    pub spec: Spec,
    /// Its condition.
    pub condition: Condition,
    /// The time since its last successful round.
    pub since_success: Option<Duration>,
    /// The time since its last error, and that error.
    pub last_error: Option<(Duration, String)>,
    /// Whether its last round has failed.
    pub is_retrying: bool,
}

/// The jobs of a node, by name.
#[derive(Default)]
pub(crate) struct Board(Mutex<BTreeMap<&'static str, Arc<Slot>>>);

pub(crate) struct Slot {
    spec: Spec,
    pub(crate) wake: Notify,
    results: Mutex<Results>,
}

#[derive(Default)]
struct Results {
    is_active: bool,
    is_suspended: bool,
    is_degraded: bool,
    round_began: Option<Instant>,
    failing_since: Option<Instant>,
    last_success: Option<Instant>,
    last_error: Option<(Instant, String)>,
}

impl Board {
    pub(crate) fn slot(&self, spec: Spec) -> Arc<Slot> {
        let new = || Arc::new(Slot { spec, wake: Notify::new(), results: Mutex::default() });
        lock(&self.0).entry(spec.name).or_insert_with(new).clone()
    }

    pub(crate) fn reports(&self) -> Vec<JobReport> {
        lock(&self.0).values().map(|slot| slot.report()).collect()
    }

    pub(crate) fn wake(&self, is_wanted: impl Fn(&Slot) -> bool) {
        for slot in lock(&self.0).values().filter(|slot| is_wanted(slot)) {
            slot.wake.notify_one();
        }
    }
}

impl Slot {
    pub(crate) fn name(&self) -> &'static str {
        self.spec.name
    }

    pub(crate) fn is_retrying(&self) -> bool {
        lock(&self.results).failing_since.is_some()
    }

    pub(crate) fn begin_round(&self) {
        let mut results = lock(&self.results);
        (results.is_active, results.round_began) = (true, Some(Instant::now()));
    }

    pub(crate) fn suspend(&self) {
        let mut results = lock(&self.results);
        (results.is_active, results.is_suspended) = (true, true);
    }

    pub(crate) fn succeeded(&self) {
        let mut results = lock(&self.results);
        (results.round_began, results.failing_since, results.is_degraded) = (None, None, false);
        results.last_success = Some(Instant::now());
    }

    /// Returns whether the error is new.
    pub(crate) fn failed(&self, error: &str, is_degraded: bool) -> bool {
        let mut results = lock(&self.results);
        let is_repeated = (results.failing_since.is_some() || results.is_degraded)
            && results.last_error.as_ref().is_some_and(|(_, last)| last == error);
        let since = results.failing_since.unwrap_or_else(Instant::now);
        results.failing_since = (!is_degraded).then_some(since);
        (results.round_began, results.is_degraded) = (None, is_degraded);
        results.last_error = Some((Instant::now(), error.to_owned()));
        !is_repeated
    }

    pub(crate) fn deactivate(&self) {
        let mut results = lock(&self.results);
        (results.is_active, results.is_degraded) = (false, false);
        (results.round_began, results.failing_since) = (None, None);
    }

    fn report(&self) -> JobReport {
        let results = lock(&self.results);
        let error = || results.last_error.clone().map_or_default(|(_, error)| error);
        let lasts = |since: Option<Instant>, time| since.is_some_and(|at| at.elapsed() >= time);
        let condition = if !results.is_active {
            Condition::Inactive
        } else if results.is_suspended {
            Condition::Suspended
        } else if lasts(results.round_began, ROUND_TIME_MAX) {
            Condition::Failing("it has not finished for more than two hours".to_owned())
        } else if results.is_degraded {
            Condition::Degraded(error())
        } else if lasts(results.failing_since, PATIENCE) {
            Condition::Failing(error())
        } else {
            Condition::Working
        };
        JobReport {
            spec: self.spec,
            condition,
            since_success: results.last_success.map(|at| at.elapsed()),
            last_error: results.last_error.clone().map(|(at, error)| (at.elapsed(), error)),
            is_retrying: results.failing_since.is_some(),
        }
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;
    use crate::spec::Scope;

    fn slot() -> Arc<Slot> {
        let slot = Board::default().slot(Spec::new("example", Scope::Member, ""));
        slot.begin_round();
        slot
    }

    #[tokio::test(start_paused = true)]
    async fn failure_is_a_problem_only_if_it_lasts_and_the_error_is_remembered() {
        let slot = slot();
        assert!(slot.failed("no space", false) && !slot.failed("no space", false));
        assert_eq!(slot.report().condition, Condition::Working);
        advance(PATIENCE).await;
        assert!(slot.failed("read-only", false));
        assert_eq!(slot.report().condition, Condition::Failing("read-only".to_owned()));
        slot.succeeded();
        let report = slot.report();
        assert_eq!(report.condition, Condition::Working);
        assert_eq!(report.last_error, Some((Duration::ZERO, "read-only".to_owned())));
    }

    #[tokio::test(start_paused = true)]
    async fn degraded_job_is_a_problem_at_once_until_its_scope_ends() {
        let slot = slot();
        slot.failed("It has stopped.", true);
        assert_eq!(slot.report().condition, Condition::Degraded("It has stopped.".to_owned()));
        slot.deactivate();
        assert_eq!(slot.report().condition, Condition::Inactive);
    }

    #[tokio::test(start_paused = true)]
    async fn round_that_hangs_is_a_failure() {
        let slot = slot();
        advance(ROUND_TIME_MAX).await;
        assert!(matches!(slot.report().condition, Condition::Failing(_)));
    }
}
