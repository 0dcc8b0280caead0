//! Removes from this node's lists of lost changes those that the new timeline also has; see [`crate::lost`].

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::running_node::RunningNode;

pub(super) struct LostChanges(pub(super) Arc<RunningNode>);

impl Job for LostChanges {
    const SPEC: Spec =
        Spec::new("lost-changes", Scope::Member, "Run `conclave cluster site lost` on the member.")
            .every(Duration::from_mins(30));

    async fn round(&mut self, _: &Control) -> Result<Next, Failure> {
        crate::lost::update(&self.0).await.map(|()| Next::Idle)
    }
}
