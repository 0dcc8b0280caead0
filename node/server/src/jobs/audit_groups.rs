//! Releases the audit batches that wait for the next group; see [`crate::cluster::audit_groups`].

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::running_node::RunningNode;

/// The shortest time between two groups, and the longest that a batch waits for one.
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct AuditGroups(pub(super) Arc<RunningNode>);

impl Job for AuditGroups {
    // A batch can still be waiting when this node has lost its leadership.
    const SPEC: Spec =
        Spec::new("audit-groups", Scope::Member, "Restart the member.").serves_requests();

    async fn round(&mut self, _: &Control) -> Result<Next, Failure> {
        let has_released = self.0.core.peer_service.audit_groups.release();
        Ok(if has_released { Next::After(INTERVAL) } else { Next::Idle })
    }

    async fn event(&mut self, _: &Control) {
        self.0.core.peer_service.audit_groups.wait().await;
    }
}
