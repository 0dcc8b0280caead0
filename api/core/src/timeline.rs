//! Identifies the timeline of a state.
//!
//! The promotion of a site takes the state of a running node back to an earlier point, and keeps the cluster's ID.
//! Whatever outlives a view and refers to a position in the log or the audit chain must remember its timeline.

use conclave_domain::model::site::Promotion;
use conclave_domain::state::State;
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::LogIndex;
pub use conclave_raft::INDEX_GAP;

use crate::ports::Fork;

/// The promotion that started the timeline; `None` in a cluster's first timeline.
pub fn promotion(state: &State) -> Option<Promotion> {
    state.sites()?.promotion
}

/// The full ID of the timeline. The first timeline has the ID of its cluster.
pub fn id(cluster_id: &str, state: &State) -> String {
    promotion(state).map_or_else(|| cluster_id.to_owned(), |promotion| hex(&promotion.timeline))
}

/// Whether the last promotion skipped an index, so that only the replaced timeline can have used it.
pub fn has_skipped(state: &State, index: LogIndex) -> bool {
    // The gap is counted from the entry before the promotion.
    promotion(state).is_some_and(|promotion| {
        (1..INDEX_GAP - 1).contains(&index.0.saturating_sub(promotion.index.0))
    })
}

/// The index up to which the timeline after `forks` has the entries of an earlier one, whose ID starts with `prefix`.
/// `None` if it does not descend from that timeline.
pub fn common_index(cluster_id: &str, forks: &[Fork], prefix: &str) -> Option<u64> {
    let later_ids = forks.iter().map(|fork| hex(&fork.timeline));
    let mut ids = std::iter::once(cluster_id.to_owned()).chain(later_ids);
    let position = ids.position(|id| id.starts_with(prefix))?;
    forks[position..].iter().map(|fork| fork.kept_index).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_index_is_known_for_each_ancestor_and_no_other_timeline() {
        let forks = [
            Fork { timeline: [0xaa; 16], kept_index: 10 },
            Fork { timeline: [0xbb; 16], kept_index: INDEX_GAP + 20 },
        ];
        let common = ["0123", "aaaa", "bbbb", "cccc"].map(|id| common_index("012345", &forks, id));
        assert_eq!(common, [Some(10), Some(INDEX_GAP + 20), None, None]);
    }
}
