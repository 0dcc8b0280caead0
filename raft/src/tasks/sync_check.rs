//! Asks the leader for the read indexes from which [`crate::node::staleness`] is derived.

use std::pin::pin;
use std::sync::Weak;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::Instant;

use super::cadence::Cadence;
use crate::node::RaftNode;

/// The staleness of a member that is in sync reaches this, plus a round trip.
const CHECK_INTERVAL: Duration = Duration::from_millis(300);
/// Applies while the member has no contact, because it is not ready until a check has succeeded.
const FIRST_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// On a congested link, a late response still limits the staleness. Checks overlap, so it delays no other.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until the node stops.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    let mut checks = FuturesUnordered::new();
    let mut last_round = Instant::now();
    while let Some(node) = node.upgrade() {
        // A member that the leader cannot reach must not count as being in contact with it.
        let has_heard = node.leader_silence() <= last_round.elapsed();
        last_round = Instant::now();
        let is_urgent = checks.is_empty() && node.staleness.contact_age().is_none();
        let leader = node.leader().filter(|id| has_heard && *id != node.config.node_id);
        checks.extend(leader.map(move |leader| async move {
            node.ask_read_index(leader, CHECK_TIMEOUT).await;
        }));
        let interval = if is_urgent { FIRST_CHECK_INTERVAL } else { CHECK_INTERVAL };
        let mut round = pin!(cadence.next_round(interval));
        loop {
            tokio::select! {
                biased;
                Some(()) = checks.next() => {}
                () = &mut round => break,
            }
        }
    }
}
