//! The metrics of jobs and of what they have found. They are published for each scrape, so rounds pay nothing for them.

use std::time::Duration;

use conclave_control::{Condition, Control};
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

use super::log_queue;
use super::metrics::AUDIT_RETENTION_FAILING;

const JOB_FAILING: &str = "conclave_job_failing";
const JOB_SUCCESS_AGE: &str = "conclave_job_last_success_age_seconds";
const JOB_ERROR_AGE: &str = "conclave_job_last_error_age_seconds";
const DIVERGED_MEMBERS: &str = "conclave_diverged_members";
const RETENTION_LAG: &str = "conclave_retention_lag_seconds";
const LOG_LINES_DROPPED: &str = "conclave_log_lines_dropped_total";

/// The job that also has a metric of its own.
pub(crate) const AUDIT_RETENTION_JOB: &str = "audit-retention";

pub(crate) fn describe() {
    describe_gauge!(
        JOB_FAILING,
        Unit::Count,
        "1 if a job keeps failing or has stopped, 0 otherwise"
    );
    describe_gauge!(JOB_SUCCESS_AGE, Unit::Seconds, "Time since a job last succeeded on this node");
    describe_gauge!(JOB_ERROR_AGE, Unit::Seconds, "Time since a job last failed on this node");
    describe_gauge!(
        DIVERGED_MEMBERS,
        Unit::Count,
        "Members whose state differs from that of others"
    );
    describe_counter!(
        LOG_LINES_DROPPED,
        Unit::Count,
        "Log lines dropped because the log was not read"
    );
    describe_gauge!(RETENTION_LAG, Unit::Seconds, "Time by which deletions are behind the clocks");
}

pub(crate) fn publish(control: &Control, diverged_members: usize) {
    let seconds = |age: Option<Duration>| age.map_or(f64::NAN, |age| age.as_secs_f64());
    for job in control.jobs() {
        let name = job.spec.name;
        let is_failing = matches!(job.condition, Condition::Failing(_) | Condition::Degraded(_));
        gauge!(JOB_FAILING, "name" => name).set(u8::from(is_failing));
        gauge!(JOB_SUCCESS_AGE, "name" => name).set(seconds(job.since_success));
        gauge!(JOB_ERROR_AGE, "name" => name).set(seconds(job.last_error.map(|(age, _)| age)));
        if name == AUDIT_RETENTION_JOB {
            gauge!(AUDIT_RETENTION_FAILING).set(u8::from(job.is_retrying));
        }
    }
    gauge!(DIVERGED_MEMBERS).set(u32::try_from(diverged_members).unwrap_or(u32::MAX));
    counter!(LOG_LINES_DROPPED).absolute(log_queue::dropped_lines());
    gauge!(RETENTION_LAG).set(seconds(control.clock().retention_lag()));
}
