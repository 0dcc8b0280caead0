//! Opens the cipher without waiting for a request, and stops a node that has the wrong root key.

use std::sync::Arc;
use std::time::Duration;

use conclave_common::exit::{Exit, Failure};
use conclave_control::{Control, Job, Next, Scope, Spec};

use crate::running_node::RunningNode;

pub(super) struct OpenCipher(pub(super) Arc<RunningNode>);

impl Job for OpenCipher {
    const SPEC: Spec = Spec::new("keyring", Scope::Member, "Check the member's log.")
        .every(Duration::from_secs(1));

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let (keys, id) = (&self.0.core.keys, control.node_id());
        // A new node first replays keyrings that are older than its root key, and a removed one may
        // still receive a newer keyring.
        if keys.cipher().is_none()
            && control.barrier().await
            && let Err(failure) = keys.current()
            && control.state().read(|view| view.state.cluster_members().contains_key(&id))
        {
            let text = format!("{failure}; remove the node and join it again");
            return Ok(Next::StopNode(Failure::new(Exit::Fault, text)));
        }
        Ok(Next::Idle)
    }
}
