//! Stops a node whose disk a voter has refused as an old copy.

use std::time::Duration;

use tokio::time::Instant;

use super::RaftNode;
use super::conflict_state::DiskRefusal;
use crate::transport::Priority;
use crate::wire::latest::Request;

const RESPONSE_MAX: Duration = Duration::from_secs(2);
/// Long enough for a voter to find a conflict and stop.
const REFUSAL_GRACE: Duration = Duration::from_secs(5);

impl RaftNode {
    /// Stops this node, because a voter has refused its disk. If a majority has accepted this node already, that voter
    /// first gets time to stop: it may be on the other branch of a fork, and the cluster would not survive losing both.
    pub(crate) fn on_disk_refused(&self, voter: u64, reason: &str) {
        let refusal = DiskRefusal { voter, reason: reason.to_owned(), at: Instant::now() };
        if self.state.applied_index() > self.conflicts.applied_at_start {
            self.conflicts.lock().disk_refusal.get_or_insert(refusal);
        } else {
            self.stop_as_refused(&refusal);
        }
    }

    /// Stops this node if a voter that has had its time still refuses its disk.
    pub(crate) async fn review_disk_refusal(&self) {
        let is_due = |refusal: &mut DiskRefusal| refusal.at.elapsed() >= REFUSAL_GRACE;
        let Some(refusal) = self.conflicts.lock().disk_refusal.take_if(is_due) else { return };
        let Ok(peer) = self.peer(refusal.voter) else { return };
        let response = self.call_peer(&peer, Priority::Low, &Request::Members, RESPONSE_MAX).await;
        if response.is_err_and(|error| error.to_string().contains(&refusal.reason)) {
            self.stop_as_refused(&refusal);
        }
    }

    fn stop_as_refused(&self, refusal: &DiskRefusal) {
        // Before the failure, which ends the process.
        if let Err(error) = self.log.record_refusal() {
            tracing::error!(%error, "cannot record that this disk was refused");
        }
        self.fail(&format!("node {} has rejected this node: {}", refusal.voter, refusal.reason));
    }
}
