//! After a restart or a partition, asks the voters how long the cluster has had its majority. That knowledge protects
//! the cluster from a recovered copy, and would otherwise be lost in a rolling restart; see
//! [`crate::cluster::retirement`].

use std::time::Duration;

use conclave_common::exit::Failure;
use conclave_control::{Control, Job, Next, Scope, Spec};
use futures::future::join_all;

use crate::cluster::retirement::SERVICE_MAJORITY;

/// A node asks until it knows of a majority that is this old.
const ASK_FOR: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_millis(500);
/// The other voters may be restarted as soon as this node is ready.
const WAITING_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Majority;

impl Job for Majority {
    const SPEC: Spec = Spec::new("majority", Scope::Member, "Restart the member.").every(INTERVAL);

    async fn round(&mut self, control: &Control) -> Result<Next, Failure> {
        let raft = control.raft();
        let Some(known) = raft.majority() else { return Ok(Next::After(WAITING_INTERVAL)) };
        if known.duration >= ASK_FOR {
            return Ok(Next::Idle);
        }
        let list = raft.members();
        let voters = list.members.values().filter(|one| one.voter && one.id != control.node_id());
        let voters: Vec<u64> = voters.map(|one| one.id).collect();
        let calls = voters.into_iter().map(|voter| async move {
            if let Ok(response) = raft.call(voter, SERVICE_MAJORITY, Vec::new(), INTERVAL).await
                && let Ok(Some(majority)) = serde_json::from_slice(&response)
            {
                raft.extend_majority(majority);
            }
        });
        join_all(calls).await;
        Ok(Next::Idle)
    }
}
