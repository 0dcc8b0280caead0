//! Signs checkpoints of the audit chain.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::command::Command;
use conclave_domain::types::time::Timestamp;

use crate::running_node::RunningNode;

/// A checkpoint is written after this many records, or after this time if there are new ones.
const RECORDS_MAX: u64 = 10_000;
const INTERVAL: Duration = Duration::from_mins(1);

pub(super) struct AuditCheckpoints {
    node: Arc<RunningNode>,
    /// When this leader last signed one, or began to lead.
    signed_at: Timestamp,
}

impl AuditCheckpoints {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        // The previous leader may have been about to sign one, so only the first leader of a process waits.
        let control = &node.core.control;
        Self { signed_at: control.now().before(control.uptime()), node }
    }
}

impl Job for AuditCheckpoints {
    const SPEC: Spec = Spec::new(
        "audit-checkpoints",
        Scope::Leader,
        "Check the leader's log. Until then, new audit records are not covered by a signature.",
    )
    .every(Duration::from_secs(1))
    .retry(Duration::from_secs(1), Duration::from_secs(10));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (head, now) = (control.state().read(|view| view.state.audit_head()), control.now());
        // The record of the last checkpoint itself does not count as new.
        let new = head.last.saturating_sub(head.last_checkpointed + 1);
        let is_first = head.last_checkpointed == 0 && head.last > 0;
        let is_late = now.since(self.signed_at) >= INTERVAL || self.signed_at.is_postdated(now);
        if new >= RECORDS_MAX || new > 0 && is_late || is_first {
            let key = self.node.core.keys.current()?.audit_key;
            let checkpoint = key.sign_checkpoint(head.last, head.hash, now);
            control.commit(Command::CheckpointAudit { checkpoint }).await?;
            self.signed_at = now;
        }
        Ok(Next::Idle)
    }
}
