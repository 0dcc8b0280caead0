//! The results of single drills, as the report has them.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::Serialize;

/// Percentiles of a duration in milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Percentiles {
    /// Median.
    pub p50: f64,
    /// 99th percentile.
    pub p99: f64,
    /// Maximum.
    pub max: f64,
}

impl Percentiles {
    /// Percentiles of durations in nanoseconds, by the nearest rank.
    pub fn from_nanos(mut nanoseconds: Vec<u64>) -> Option<Self> {
        nanoseconds.sort_unstable();
        let rank = |per_cent: usize| {
            let rank = (nanoseconds.len() * per_cent).div_ceil(100).max(1);
            nanoseconds.get(rank - 1).map(|time| {
                // Microseconds of a trial fit a float exactly.
                u32::try_from(time / 1000).map_or(f64::MAX, f64::from) / 1000.0
            })
        };
        Some(Self { p50: rank(50)?, p99: rank(99)?, max: rank(100)? })
    }
}

/// One kind of work in one phase of the drill `company`.
#[derive(Debug, Clone, Serialize)]
pub struct WorkResult {
    /// The phase in which it began.
    pub phase: &'static str,
    /// The kind of work.
    pub work: String,
    /// The number of requests.
    pub requests: usize,
    /// Those that failed.
    pub failures: usize,
    /// Those whose first attempt got no response or a server error, so that it may or may not have taken effect.
    pub unknown: usize,
    /// The number of repeated attempts, by the error that preceded them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub retried_after: BTreeMap<String, usize>,
    /// Their latency, including any retries.
    pub ms: Percentiles,
    /// The first error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_failure: Option<String>,
}

impl fmt::Display for WorkResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { phase, work, requests, failures, unknown, ms, .. } = self;
        let Percentiles { p50, p99, .. } = ms;
        write!(
            f,
            "{phase:16} {work:26} {failures:4} of {requests:5} failed, {unknown:3} unknown; p50 {p50:.0} ms, p99 {p99:.0} ms"
        )
    }
}

/// One figure of the drill `distance`.
#[derive(Debug, Clone, Serialize)]
pub struct Measurement {
    /// What was measured, with its unit.
    pub name: String,
    /// The result.
    pub value: f64,
    /// The values that are accepted.
    pub accepted: std::ops::Range<f64>,
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, value, accepted } = self;
        write!(f, "{name:64} {value:8.2} (accepted: {} to {})", accepted.start, accepted.end)
    }
}

/// The cost of a request without and with unrelated data or work.
#[derive(Debug, Clone, Serialize)]
pub struct Growth {
    /// The route or the work.
    pub name: String,
    /// The status of the last response.
    pub status: u16,
    /// Without it.
    pub before_ms: f64,
    /// With it.
    pub after_ms: f64,
    /// Whether the difference is above the limit.
    pub has_grown: bool,
    /// Why it may be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exception: Option<&'static str>,
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} ({}): {:.1} ms, then {:.1} ms",
            self.name, self.status, self.before_ms, self.after_ms
        )?;
        self.exception.map_or(Ok(()), |reason| write!(f, "; {reason}"))
    }
}

/// The writes beside the recorded load.
#[derive(Debug, Clone, Serialize)]
pub struct BackgroundResult {
    /// The highest rate through all voters, measured before the first trial.
    pub peak_per_s: u64,
    /// The rate that was asked for.
    pub planned_per_s: u64,
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// In so many milliseconds, faults included.
    pub ms: u64,
}

/// The results of all trials with one fault.
#[derive(Debug, Clone, Serialize)]
pub struct FailoverResult {
    /// The fault.
    pub fault: &'static str,
    /// Number of trials.
    pub trials: usize,
    /// Trials in which a majority noticed that the leader had ended, and did not wait for an election timeout.
    pub early_elections: usize,
    /// From the start of the fault to the first acknowledgement of a write that was planned after the
    /// fault was fully active.
    pub writes_again_ms: Option<Percentiles>,
    /// The longest time without an acknowledged write, from the start of the fault.
    pub gap_ms: Option<Percentiles>,
    /// The longest latency of a request from its planned time, including retries.
    pub slowest_ms: Option<Percentiles>,
    /// Requests in flight at the start of the fault or planned after it.
    pub requests: u64,
    /// Those whose first try failed.
    pub failed_without_retry: u64,
    /// Those that failed after all retries.
    pub failed_after_retry: u64,
    /// The most frequent errors of first tries, with counts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
}

/// How long the follower served with all voters down.
#[derive(Debug, Clone, Serialize)]
pub struct FollowerOnlyResult {
    /// How old its state may be before it refuses logins.
    pub max_staleness_ms: u64,
    /// Logins and reads until then.
    pub asked: u64,
    /// Those of them that failed.
    pub failed: u64,
    /// When the first login was refused, after the voters were killed.
    pub refused_after_ms: u64,
    /// The response to that login.
    pub answer: String,
}

/// The results of an upgrade, as seen by clients of a load balancer.
#[derive(Debug, Clone, Serialize)]
pub struct UpgradeResult {
    /// The program before the upgrade.
    pub from: PathBuf,
    /// The version that the nodes reported before the upgrade.
    pub version_before: String,
    /// The version that they reported afterward.
    pub version_after: String,
    /// The version of each node after the rollback; empty if the cluster was too old to hold its level.
    pub versions_after_rollback: Vec<String>,
    /// The leaderships during which both versions had voters.
    pub mixed_rounds: Vec<MixedRound>,
    /// Number of upgraded nodes.
    pub nodes: usize,
    /// The feature level before the upgrade.
    pub level_before: u32,
    /// The feature level after the upgrade.
    pub level_after: u32,
    /// The longest time without an acknowledged write, by restart.
    pub gap_ms: Option<Percentiles>,
    /// Requests that were sent.
    pub requests: u64,
    /// Those whose first try failed.
    pub failed_without_retry: u64,
    /// Those that failed after all retries.
    pub failed_after_retry: u64,
    /// The most frequent errors of first tries, with counts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
}

/// One term during an upgrade, in which data was written through every voter and read from every node.
#[derive(Debug, Clone, Serialize)]
pub struct MixedRound {
    /// The version of the leader.
    pub leader: String,
    /// Elections that the transfer to it took. It is 1 if the first attempt succeeded.
    pub elections: u64,
    /// The version of each voter.
    pub written_through: Vec<String>,
}

/// The result for one durability mode.
#[derive(Debug, Clone, Serialize)]
pub struct AuditResult {
    /// `audit.durability`.
    pub durability: &'static str,
    /// Nodes killed.
    pub kills: u64,
    /// Nodes whose power was cut.
    pub power_cuts: u64,
    /// Successful logins, reads and writes.
    pub answers: usize,
    /// Those of them that are not in the chain.
    pub missing: usize,
    /// Those that are in it more than once.
    pub repeated: usize,
    /// Records in the chain.
    pub records: u64,
}

/// The results of one job over all trials.
#[derive(Debug, Clone, Default, Serialize)]
pub struct JobResult {
    /// Which.
    pub job: &'static str,
    /// How often it was run.
    pub times: u32,
    /// How long it took.
    pub took_ms: Option<Percentiles>,
    /// Requests planned during the job or just after it.
    pub requests: u64,
    /// Those whose first try failed.
    pub failed_without_retry: u64,
    /// Those that failed after all retries.
    pub failed_after_retry: u64,
    /// The most frequent errors of first tries, with counts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
}

/// The results of requests to all routes.
#[derive(Debug, Clone, Default, Serialize)]
pub struct RoutesResult {
    /// Routes of the API.
    pub routes: usize,
    /// Those that never returned 2xx.
    pub only_refused: Vec<&'static str>,
    /// Requests whose clients waited for the response.
    pub requests: u64,
    /// Their responses by status.
    pub statuses: BTreeMap<u16, u64>,
    /// Those whose connection ended before the response was read.
    pub disconnected: u64,
    /// Further requests whose clients disconnected on purpose.
    pub abandoned: u64,
    /// The request that took longest.
    pub slowest: String,
    /// How long it took.
    pub slowest_ms: u128,
    /// The longest wait for the next acknowledged write, including the interval between writes.
    pub write_gap_max_ms: u128,
    /// Peak resident memory of each node.
    pub peak_resident_mib: Vec<u64>,
}

/// Counts of the logins with one method.
#[derive(Debug, Clone, Serialize)]
pub struct LoginStats {
    /// The method: `key`, `jwt`, `ldap` or `cert`.
    pub way: &'static str,
    /// Logins with valid credentials.
    pub tried: u64,
    /// Those that succeeded.
    pub let_in: u64,
    /// Those without a response, or with status 502, 503 or 504.
    pub unanswered: u64,
    /// Those that were retried because the first try had no response; behind a load balancer.
    pub tried_again: u64,
    /// Logins with invalid credentials.
    pub bad_proofs: u64,
}

#[cfg(test)]
mod tests {
    use super::Percentiles;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let times = (1..=100).map(|n| n * 1_000_000).collect();
        let expected = Percentiles { p50: 50.0, p99: 99.0, max: 100.0 };
        assert_eq!(Percentiles::from_nanos(times), Some(expected));
        assert_eq!(Percentiles::from_nanos(Vec::new()), None);
    }
}
