//! Slowly reads the log, the state's database, the snapshot and the audit segments, so that damage is found before a request needs the data.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::integrity::Verification;

/// The pause after each [step](Verification::step).
const STEP_PAUSE: Duration = Duration::from_millis(250);
const PASS_PAUSE: Duration = Duration::from_hours(24);

/// The position in the current pass.
#[derive(Default)]
pub(super) struct VerifyStorage(Verification);

impl Job for VerifyStorage {
    const SPEC: Spec = Spec::new("verification", Scope::Member, "Check the member's disk and log.")
        .retry(Duration::from_secs(5), Duration::from_mins(5));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (state, position) = (control.state().clone(), self.0.clone());
        let log = control.raft().log();
        let step =
            move || position.step(&log, &state).context(Exit::Fault, "cannot verify the data");
        let next = control.blocking(step).await?;
        if next.is_none() {
            tracing::info!("storage.verified");
        }
        let pause = if next.is_some() { STEP_PAUSE } else { PASS_PAUSE };
        self.0 = next.unwrap_or_default();
        Ok(Next::After(pause))
    }
}
