//! Carries out `cluster confirm-time`, which moves the retention time to that of the clocks.

use super::call::{Call, Outcome, Perform};
use std::time::Duration;

use conclave_common::clock::format_time;
use conclave_common::exit::{Exit, Failure};
use conclave_control::Advance;
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;
use conclave_operations::ConfirmTime;
use conclave_operations::results::ConfirmedTime;

/// The operator's time zone can be this far from UTC.
const ZONE_OFFSET_MAX: Duration = Duration::from_hours(14);

impl Perform for ConfirmTime {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let node = call.node;
        let (date, after_downtime) = (&*self.date, self.after_downtime);
        let control = &node.core.control;
        let (advance, cause) = if after_downtime {
            (Advance::AfterDowntime, "downtime")
        } else {
            (Advance::AfterCorrection, "correction")
        };
        let command = control.clock().retention_command(advance).await?;
        let (now, time) = (command.time, format_time(command.time));
        let dates = [now.before(ZONE_OFFSET_MAX), now, now.after(ZONE_OFFSET_MAX)].map(format_time);
        call.note("time", &time);
        call.note("cause", cause);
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
            return Err(Failure::new(Exit::Refused, text));
        }
        call.describe(format!("confirmed that the time is {time}, after a {cause}"));
        if is_stored {
            call.commit(Command::RetentionTime(command)).await?;
        }
        control.clock().restart_retention();
        Ok(ConfirmedTime { time })
    }
}
