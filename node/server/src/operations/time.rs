//! Carries out `cluster confirm-time`, which moves the retention time to that of the clocks.

use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_common::exit::{Exit, Failure};
use conclave_control::Advance;
use conclave_domain::command::Command;
use conclave_domain::feature_level;

use crate::admin::protocol::Response;
use crate::audit::events::{self, ClusterAuditEvent};
use crate::running_node::RunningNode;

/// The operator's time zone can be this far from UTC.
const ZONE_OFFSET_MAX: Duration = Duration::from_hours(14);

/// `date` is today's date according to the operator, as YYYY-MM-DD.
pub(super) async fn confirm(
    node: &RunningNode,
    date: &str,
    after_downtime: bool,
) -> Result<Response, Failure> {
    let control = &node.core.control;
    let (advance, cause) = if after_downtime {
        (Advance::AfterDowntime, "downtime")
    } else {
        (Advance::AfterCorrection, "correction")
    };
    let command = control.clock().retention_command(advance).await?;
    let (now, time) = (command.time, format_time(command.time));
    let dates = [now.before(ZONE_OFFSET_MAX), now, now.after(ZONE_OFFSET_MAX)].map(format_time);
    let mut event = ClusterAuditEvent {
        operation: "confirm-time",
        subject: vec![("time", time.clone()), ("cause", cause.to_owned())],
        client_ip: String::new(),
        message: format!("the operator confirmed that the time is {time}, after a {cause}"),
        error: None,
    };
    let level = control.state().read(|view| view.state.feature_level());
    let is_stored = level >= feature_level::RETENTION_TIME;
    let refusal = if !dates.iter().any(|one| one.split('T').next() == Some(date)) {
        Some(format!(
            "nothing was changed: the voters' clocks show {time}, which is not on {date:.32}; \
             correct the clocks, or the date"
        ))
    } else if !is_stored && !after_downtime {
        Some(format!(
            "nothing was changed: at feature level {level}, data cannot keep its age; finish the \
             upgrade and raise cluster.feature_level_max or, if the time has really passed, add \
             --after-downtime"
        ))
    } else {
        None
    };
    if let Some(text) = refusal {
        event.message = format!("the operator tried to confirm the date {date:.32}");
        event.error = Some(text.clone());
        events::record(control, event).await;
        return Err(Failure::new(Exit::Refused, text));
    }
    if is_stored {
        events::commit(control, Command::RetentionTime(command), event).await?;
    } else {
        events::record(control, event).await;
    }
    control.clock().restart_retention();
    Ok(Response::TimeConfirmed { time })
}
