//! Checks that the directories of the log, the state and the snapshot still exist.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::integrity::check_directories;

pub(super) struct DataDirectory;

impl Job for DataDirectory {
    const SPEC: Spec = Spec::new(
        "data-directory",
        Scope::Member,
        "Check the permissions and the file system of the member's data directory.",
    )
    .every(Duration::from_secs(1));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let state = control.state().clone();
        let check = move || check_directories(&state).context(Exit::Failed, "data directory");
        control.blocking(check).await?;
        Ok(Next::Idle)
    }
}
