//! Stores the retention time, together with a mark that dates the data written since the previous one.

use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Advance, Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::model::feature_level;

/// Data is deleted up to this much late, and a restart sets the retention time back by as much.
pub(super) const STEP: Duration = Duration::from_mins(10);

pub(super) struct RetentionTime;

impl Job for RetentionTime {
    const SPEC: Spec = Spec::new(
        "retention-time",
        Scope::WritingLeader,
        "Check time synchronization on all voters. Until then, nothing is deleted by age.",
    )
    .every(Duration::from_secs(2));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (level, stored) = control.state().read(|view| {
            (view.state.feature_level(), view.state.retention_time().map(|row| row.time))
        });
        if level < feature_level::RETENTION_TIME {
            return Ok(Next::Idle);
        }
        let is_due = |time| stored.is_none_or(|stored| time >= stored.after(STEP));
        if is_due(control.clock().retention().await?.now) {
            let command = control.clock().retention_command(Advance::ByUptime).await?;
            // The clocks may have been set back since the last reading, which would make the mark too early.
            if is_due(command.time) {
                control.commit(Command::RetentionTime(command)).await?;
                control.clock().restart_retention();
            }
        }
        Ok(Next::Idle)
    }
}
