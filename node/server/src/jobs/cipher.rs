//! Opens the cipher without waiting for a request, and stops a node that has the wrong root key.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};
use conclave_domain::model::recovery_set::RecoverySet;

use crate::backup_store::BACKUP_JOB;
use crate::running_node::RunningNode;

pub(super) struct OpenCipher {
    node: Arc<RunningNode>,
    /// The IDs of the root key and of the recovery shares in the last round.
    seen: Option<(String, Option<String>)>,
}

impl OpenCipher {
    pub(super) fn new(node: Arc<RunningNode>) -> Self {
        Self { node, seen: None }
    }

    /// The operator needs a backup that the new key and shares open.
    fn wake_backups_after_a_change(&mut self, control: &Control) {
        let Ok(keys) = self.node.core.keys.current() else { return };
        let shares = control.state().read(|view| view.state.recovery_set().map(RecoverySet::id));
        let ids = (keys.root.id(), shares);
        if self.seen.replace(ids.clone()).is_some_and(|seen| seen != ids) {
            control.wake(|name| name == BACKUP_JOB);
        }
    }
}

impl Job for OpenCipher {
    const SPEC: Spec = Spec::new("keyring", Scope::Member, "Check the member's log.")
        .every(Duration::from_secs(1));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (keys, id) = (&self.node.core.keys, control.node_id());
        // A new node first replays keyrings that are older than its root key, and a removed one may
        // still receive a newer keyring.
        if keys.cipher().is_none()
            && control.barrier().await
            && let Err(failure) = keys.current()
            && control.state().read(|view| view.state.cluster_members().contains_key(&id))
        {
            let text = format!(
                "{failure}; move the data directory aside, and replace the member with `conclave cluster seed --replace`"
            );
            return Ok(Next::StopNode(Failure::new(Exit::Fault, text)));
        }
        if self.node.config().backup.is_some() {
            self.wake_backups_after_a_change(control);
        }
        Ok(Next::Idle)
    }
}
