//! The operations on a node's copy of the state: its hash, and a snapshot of it.

use conclave_common::exit::{Context, Exit};
use conclave_domain::types::digest::hex;
use conclave_operations::results::{Done, StateHash};
use conclave_operations::{HashState, TakeSnapshot};

use super::call::{Call, Outcome, Perform};
use super::change::CHANGE_DEADLINE;

impl Perform for HashState {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        let (node, state) = (call.node, call.node.core.state.clone());
        let compute =
            move || state.state_hash().context(Exit::Fault, "cannot compute the state hash");
        let hash = node.core.control.blocking(compute).await?;
        Ok(StateHash {
            node_id: node.identity.node_id,
            applied: hash.index,
            state_hash: hex(&hash.hash),
        })
    }
}

impl Perform for TakeSnapshot {
    async fn perform(self, call: &mut Call<'_>) -> Outcome<Self> {
        call.note("name", &call.node.identity.name);
        let snapshot = call.node.core.raft.create_snapshot(CHANGE_DEADLINE).await;
        snapshot.context(Exit::Failed, "cannot create a snapshot")?;
        Ok(Done {})
    }
}
