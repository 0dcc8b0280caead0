//! Counts the exposed secrets in the background, so that no status request or scrape has to.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::admin::exposure::Filter;
use crate::running_node::{RunningNode, exposure};

const PAUSE_MIN: Duration = Duration::from_secs(10);
/// Limits the scans to one percent of a core, however large the state is.
const PAUSE_PER_SCAN_TIME: u32 = 100;

pub(super) struct CountExposed(pub(super) Arc<RunningNode>);

impl Job for CountExposed {
    const SPEC: Spec = Spec::new(
        "exposed-secrets",
        Scope::Member,
        "Run `conclave cluster keys exposed` on the member.",
    )
    .retry(PAUSE_MIN, Duration::from_mins(10))
    .logs_as("keys.exposed failed");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let started = control.uptime();
        if control.state().read(|view| view.state.compromise().is_some())
            && self.0.core.keys.cipher().is_some()
        {
            exposure::scan(&self.0, &Filter::default(), drop)?;
        }
        let scan_time = control.uptime().saturating_sub(started);
        Ok(Next::After(PAUSE_MIN.max(scan_time * PAUSE_PER_SCAN_TIME)))
    }
}
