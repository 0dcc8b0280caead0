//! Saves the retention time in the data directory until the cluster has the feature level that stores it. Otherwise,
//! one restart with a fast clock would delete everything.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::types::time::Timestamp;

use super::retention_time::STEP;
use crate::running_node::RunningNode;

pub(super) struct RetentionFile {
    node: Arc<RunningNode>,
    saved: Option<Timestamp>,
}

impl RetentionFile {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, saved: None }
    }
}

impl Job for RetentionFile {
    const SPEC: Spec = Spec::new(
        "retention-file",
        Scope::Member,
        "Check that the member can write to its data directory.",
    )
    .every(Duration::from_secs(1));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        if control.state().read(|view| view.state.retention_time().is_some()) {
            return Ok(Next::Done);
        }
        let is_due = |time: &Timestamp| {
            self.saved.is_none_or(|saved| *time < saved || time.since(saved) >= STEP)
        };
        if let Some(time) = control.clock().unstored_retention_time().filter(is_due) {
            let node = self.node.clone();
            control.blocking(move || node.dir.save_retention_time(time)).await?;
            self.saved = Some(time);
        }
        Ok(Next::Idle)
    }
}
