//! Removes destroyed values from this node's files.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::cluster::scrubber::SCRUB_JOB;
use crate::running_node::member::Member;

/// A scrub rewrites all values, so it is repeated this rarely unless somebody waits for it.
const PAUSE: Duration = Duration::from_mins(30);

pub(super) struct Scrub {
    node: Arc<dyn Member>,
    /// The uptime at which the pause ends.
    next: Duration,
}

impl Scrub {
    pub(super) fn new(node: Arc<dyn Member>) -> Self {
        Self { node, next: Duration::ZERO }
    }
}

impl Job for Scrub {
    const SPEC: Spec = Spec::new(
        SCRUB_JOB,
        Scope::Member,
        "Check the member's disk space and log. Until then, destroyed values remain in its files.",
    )
    .every(Duration::from_secs(1))
    .retry(Duration::from_secs(5), Duration::from_mins(1))
    .logs_as("scrub.failed");

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (scrubber, last) = (self.node.scrubber(), control.state().last_destroy());
        // A new timeline may lack the destruction that was requested.
        let due = if control.uptime() >= self.next { last } else { scrubber.requested().min(last) };
        if !scrubber.is_done(due) {
            let index = control.raft().scrub().await.context(Exit::Failed, "cannot scrub")?;
            tracing::info!(index, "scrub.finished");
            self.next = control.uptime() + PAUSE;
        }
        Ok(Next::Idle)
    }
}
