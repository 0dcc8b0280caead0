//! What a job declares about itself.

use std::time::Duration;

/// Where a job runs. It is cancelled when that no longer holds, and when a promotion replaces the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// On every member.
    Member,
    /// On the leader, once it has applied all that earlier leaders committed.
    Leader,
    /// As [`Scope::Leader`], while it accepts writes. Only then may a job change another system, because it could not
    /// record the change otherwise, and a promoted site may be running the same job.
    WritingLeader,
}

/// The name, scope and triggers of a job. Every job also runs when it starts, after a reload of the configuration,
/// and after the time has jumped.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "each is a property of its own")]
pub struct Spec {
    /// Its name in the status, the metrics and the log.
    pub name: &'static str,
    /// Where it runs.
    pub scope: Scope,
    pub(crate) period: Option<Duration>,
    pub(crate) follows_log: bool,
    pub(crate) serves_requests: bool,
    pub(crate) is_external: bool,
    pub(crate) retry: (Duration, Duration),
    pub(crate) log_event: &'static str,
    /// The code of the health problem while it fails.
    pub problem: &'static str,
    /// What the operator should do then.
    pub remedy: &'static str,
    /// Whether its problem is critical when it is degraded.
    pub is_critical: bool,
    /// Whether its problem names the member when it is degraded.
    pub is_of_member: bool,
}

impl Spec {
    /// A job without a trigger of its own. `remedy` tells the operator what to do while it fails.
    pub const fn new(name: &'static str, scope: Scope, remedy: &'static str) -> Self {
        Self {
            name,
            scope,
            period: None,
            follows_log: false,
            serves_requests: false,
            is_external: false,
            retry: (Duration::from_secs(1), Duration::from_mins(1)),
            log_event: "job.failed",
            problem: "job-failing",
            remedy,
            is_critical: false,
            is_of_member: false,
        }
    }

    /// Runs it at each multiple of `period`, so that jobs wake up together.
    #[must_use]
    pub const fn every(self, period: Duration) -> Self {
        Self { period: Some(period), ..self }
    }

    /// Runs it after the node has applied an entry.
    #[must_use]
    pub const fn on_entry(self) -> Self {
        Self { follows_log: true, ..self }
    }

    /// Keeps it running while the node shuts down, because the last requests depend on it.
    #[must_use]
    pub const fn serves_requests(self) -> Self {
        Self { serves_requests: true, ..self }
    }

    /// Declares that it works on a system outside the cluster, so that a rehearsal suspends it. Without this, the job
    /// would be refused there, and reported as failing.
    #[must_use]
    pub const fn external(self) -> Self {
        Self { is_external: true, ..self }
    }

    /// Sets the first and the longest pause after a failure.
    #[must_use]
    pub const fn retry(self, first: Duration, longest: Duration) -> Self {
        Self { retry: (first, longest), ..self }
    }

    /// Logs its failures under an event name of their own.
    #[must_use]
    pub const fn logs_as(self, log_event: &'static str) -> Self {
        Self { log_event, ..self }
    }

    /// Gives its health problem a code of its own.
    #[must_use]
    pub const fn problem(self, problem: &'static str) -> Self {
        Self { problem, ..self }
    }

    /// What the job reports with [`crate::Next::Degraded`] is critical.
    #[must_use]
    pub const fn critical(self) -> Self {
        Self { is_critical: true, ..self }
    }

    /// What the job reports with [`crate::Next::Degraded`] concerns only the member on which it runs.
    #[must_use]
    pub const fn of_member(self) -> Self {
        Self { is_of_member: true, ..self }
    }
}
