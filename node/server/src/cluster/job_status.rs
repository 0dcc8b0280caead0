//! Derives the status and the health problems of this node's jobs from the results of their rounds.

use conclave_common::clock::format_time;
use conclave_control::{Condition, Control, JobReport, Scope};

use crate::admin::health::Problem;
use crate::admin::protocol::JobStatus;

/// The jobs that run on this node and are in the selected scopes.
pub(crate) fn statuses(
    control: &Control,
    member: &str,
    selects: fn(Scope) -> bool,
) -> Vec<JobStatus> {
    let now = control.now();
    let is_listed =
        |job: &JobReport| selects(job.spec.scope) && job.condition != Condition::Inactive;
    let status = |job: JobReport| JobStatus {
        name: job.spec.name.to_owned(),
        member: member.to_owned(),
        failing: matches!(job.condition, Condition::Failing(_) | Condition::Degraded(_)),
        suspended: job.condition == Condition::Suspended,
        last_success_at: job.since_success.map(|age| format_time(now.before(age))),
        last_error_at: job.last_error.as_ref().map(|(age, _)| format_time(now.before(*age))),
        last_error: job.last_error.map(|(_, error)| error),
    };
    control.jobs().into_iter().filter(is_listed).map(status).collect()
}

pub(crate) fn problems(control: &Control, member: &str) -> Vec<Problem> {
    let problem = |JobReport { spec, condition, .. }| match condition {
        Condition::Inactive | Condition::Suspended | Condition::Working => None,
        Condition::Degraded(reason) => {
            let new = if spec.is_critical { Problem::critical } else { Problem::warning };
            let problem = new(spec.problem, reason, spec.remedy);
            Some(if spec.is_of_member { problem.on_member(member) } else { problem })
        }
        Condition::Failing(error) => {
            let message = format!("The job {} is failing on member {member}: {error}.", spec.name);
            Some(Problem::warning(spec.problem, message, spec.remedy).on_member(member))
        }
    };
    control.jobs().into_iter().filter_map(problem).collect()
}
