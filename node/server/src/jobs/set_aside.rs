//! Reports a repair for a day, and then deletes the damaged files that it has set aside.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::repair::last_repair;

use crate::running_node::RunningNode;

/// Measured in the uptime of the process, which no clock can shorten.
const KEPT_FOR: Duration = Duration::from_hours(24);

pub(super) struct SetAside(pub(super) Arc<RunningNode>);

impl Job for SetAside {
    const SPEC: Spec = Spec::new(
        "set-aside",
        Scope::Member,
        "Check the member's disk and memory. The damaged files are in `set-aside` in its data \
         directory. Delete that directory to end this warning; the member deletes it after a day.",
    )
    .problem("storage-repaired")
    .of_member()
    .every(Duration::from_secs(2));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (datadir, is_due) = (control.state().datadir().clone(), control.uptime() >= KEPT_FOR);
        let read = move || {
            if is_due {
                let removed = datadir.disk().remove(&datadir.set_aside_dir());
                removed.context(Exit::Failed, "damaged files")?;
            }
            last_repair(&datadir).context(Exit::Failed, "damaged files")
        };
        let name = &self.0.identity.name;
        // A repair happens only before the node starts.
        Ok(control.blocking(read).await?.map_or(Next::Done, |finding| {
            Next::Degraded(format!(
                "Member {name} has repaired damaged data: {}.",
                finding.trim_end_matches('.')
            ))
        }))
    }
}
