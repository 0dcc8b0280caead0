//! Slowly reads the log, the state's database, the snapshot and the audit segments, so that damage is found before a request needs the data.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_storage::integrity::Verification;

/// The pause after each [step](Verification::step).
const STEP_PAUSE: Duration = Duration::from_millis(250);
const PASS_PAUSE: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(super) struct VerifyStorage {
    position: Verification,
    /// The uptime at which the last pass ended. A reload wakes all jobs, but must not start another pass.
    ended_at: Option<Duration>,
}

impl Job for VerifyStorage {
    const SPEC: Spec = Spec::new("verification", Scope::Member, "Check the member's disk and log.")
        .retry(Duration::from_secs(5), Duration::from_mins(5));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        if let Some(pause) =
            self.ended_at.and_then(|at| (at + PASS_PAUSE).checked_sub(control.uptime()))
        {
            return Ok(Next::After(pause));
        }
        let (state, position) = (control.state().clone(), self.position.clone());
        let (log, has_other_voters) = (control.raft().log(), control.raft().has_other_voters());
        let step = move || {
            let next = position.step(&log, &state, has_other_voters);
            next.context(Exit::Fault, "cannot verify the data")
        };
        let next = control.blocking(step).await?;
        if next.is_none() {
            tracing::info!("storage.verified");
        }
        let pause = if next.is_some() { STEP_PAUSE } else { PASS_PAUSE };
        self.ended_at = next.is_none().then(|| control.uptime());
        self.position = next.unwrap_or_default();
        Ok(Next::After(pause))
    }
}
