//! Measures the round trips between the voters. They set the pace of the engine's clock (see [`crate::engine::clock`]),
//! and of the groups of proposals.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{PoisonError, Weak};
use std::time::Duration;

use super::cadence::Cadence;
use crate::engine::clock::adjust_rate;
use crate::node::RaftNode;
use crate::wire::node_info::NodeRole;

/// How often the round trips are measured.
pub(crate) const MEASURE_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest of this many measurements counts, to ignore short delays.
const MEASUREMENTS: usize = 20;

/// The recent round trips to the other voters.
#[derive(Debug, Default)]
struct RoundTrips(BTreeMap<u64, VecDeque<Duration>>);

impl RoundTrips {
    /// Records the current round trips, and returns the longest one to any of these voters. Voters without a
    /// connection keep their last value; `None` if there is no value at all.
    fn record(&mut self, voters: &[u64], measured: &BTreeMap<u64, Duration>) -> Option<Duration> {
        self.0.retain(|id, _| voters.contains(id));
        for (id, round_trip) in measured.iter().filter(|(id, _)| voters.contains(id)) {
            let known = self.0.entry(*id).or_default();
            known.truncate(MEASUREMENTS - 1);
            known.push_front(*round_trip);
        }
        self.by_distance().last().copied()
    }

    /// The round trip to the last voter that a commit needs; zero if it needs none.
    fn to_majority(&self) -> Duration {
        let peers = self.by_distance();
        peers[..peers.len().div_ceil(2)].last().copied().unwrap_or_default()
    }

    fn by_distance(&self) -> Vec<Duration> {
        let mut peers: Vec<_> =
            self.0.values().filter_map(|known| known.iter().min().copied()).collect();
        peers.sort_unstable();
        peers
    }
}

/// Adjusts the clock to the round trips between this voter and the others.
pub(crate) async fn run(node: Weak<RaftNode>, cadence: Cadence) {
    let mut distances = RoundTrips::default();
    while let Some(node) = node.upgrade() {
        let (me, list) = (node.config.node_id, node.members.list());
        let is_voter = |id: &u64| {
            list.members[id].info.role == NodeRole::Voter && (*id == me || !node.is_passive(*id))
        };
        let (own, others): (Vec<u64>, Vec<u64>) =
            list.members.keys().copied().filter(is_voter).partition(|id| *id == me);
        if !own.is_empty()
            && let Some(round_trip) = distances.record(&others, &node.transport.round_trips())
            && let Some(heartbeat) = adjust_rate(round_trip, node.config.heartbeat)
        {
            tracing::info!(node = me, ?round_trip, ?heartbeat, "raft.timings");
        }
        *node.majority_round_trip.lock().unwrap_or_else(PoisonError::into_inner) =
            distances.to_majority();
        drop(node);
        cadence.next_round(MEASURE_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(round_trips: &[(u64, u64)]) -> BTreeMap<u64, Duration> {
        round_trips.iter().map(|(id, ms)| (*id, Duration::from_millis(*ms))).collect()
    }

    #[test]
    fn shortest_recent_round_trip_counts_and_lost_voter_keeps_its_value() {
        let mut distances = RoundTrips::default();
        assert_eq!(distances.record(&[2, 3], &measured(&[(9, 700)])), None);
        let far = Some(Duration::from_millis(80));
        assert_eq!(distances.record(&[2, 3], &measured(&[(2, 1), (3, 80)])), far);
        assert_eq!(distances.record(&[2, 3], &measured(&[(2, 500), (3, 90)])), far);
        assert_eq!(distances.record(&[2, 3], &measured(&[(2, 1)])), far);
        assert_eq!(distances.record(&[2], &measured(&[(2, 1)])), Some(Duration::from_millis(1)));
        for _ in 0..MEASUREMENTS {
            distances.record(&[2], &measured(&[(2, 120)]));
        }
        assert_eq!(
            distances.record(&[2], &measured(&[(2, 130)])),
            Some(Duration::from_millis(120))
        );
    }

    #[test]
    fn commit_needs_only_the_nearest_majority() {
        let peers = [(2, 80), (3, 1), (4, 30), (5, 90)];
        for (count, ms) in [(0, 0), (1, 80), (2, 1), (3, 30), (4, 30)] {
            let mut distances = RoundTrips::default();
            distances.record(&[2, 3, 4, 5], &measured(&peers[..count]));
            assert_eq!(distances.to_majority(), Duration::from_millis(ms), "{count} peers");
        }
    }
}
