//! I10: after the faults, members at the same applied index must have the same state.
//!
//! See G10 in `node/docs/reference/security.md`, and I10 in `node/docs/development/invariants.md`.
//! The hash covers every row of the state machine.

use std::collections::BTreeMap;

use super::violation::Violation;

/// The state of one member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeState {
    /// The member.
    pub node: u64,
    /// Up to which log index it has applied.
    pub applied: u64,
    /// Hash of its whole state at that index.
    pub state_hash: [u8; 32],
}

/// Checks that all members are at one index with one hash.
pub fn check(states: &[NodeState]) -> Vec<Violation> {
    let mut violations = check_hashes(states);
    if let (Some(low), Some(high)) = (
        states.iter().min_by_key(|state| state.applied),
        states.iter().max_by_key(|state| state.applied),
    ) && low.applied != high.applied
    {
        let detail = format!(
            "node {} has applied {}, node {} only {}",
            high.node, high.applied, low.node, low.applied
        );
        violations.push(Violation { invariant: "I10 convergence", detail });
    }
    violations
}

/// Checks that members at equal indexes have equal hashes, whatever the others have applied.
pub fn check_hashes(states: &[NodeState]) -> Vec<Violation> {
    let mut at_index: BTreeMap<u64, &NodeState> = BTreeMap::new();
    let mut violations = Vec::new();
    for state in states {
        let first = *at_index.entry(state.applied).or_insert(state);
        if first.state_hash != state.state_hash {
            let detail = format!(
                "nodes {} and {} differ at applied index {}",
                first.node, state.node, state.applied
            );
            violations.push(Violation { invariant: "I10 equal states", detail });
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::{NodeState, check, check_hashes};

    #[test]
    fn different_hashes_or_applied_indexes_are_reported() {
        let state = |node, applied, byte| NodeState { node, applied, state_hash: [byte; 32] };
        assert_eq!(check(&[state(1, 9, 1), state(2, 9, 1), state(3, 9, 1)]), []);
        assert_eq!(check(&[state(1, 9, 1), state(2, 9, 2)]).len(), 1);
        assert_eq!(check(&[state(1, 9, 1), state(2, 8, 2)]).len(), 1);
        assert_eq!(check_hashes(&[state(1, 9, 1), state(2, 8, 2)]), []);
    }
}
