//! Measures how deeply groups and layers are nested by the memberships that a change adds.

use std::collections::HashMap;

use crate::model::event::Event;
use crate::model::records::MembershipKey;
use crate::rules::evolve;
use crate::state::State;
use crate::types::id::RoleId;
use crate::types::time::{LogIndex, Timestamp};

/// The new membership of a group or layer in another that lies on the longest chain of such
/// memberships, with the length of that chain. Chains that the events do not extend are not measured.
pub fn deepest_new_membership(state: &State, events: &[Event]) -> Option<(MembershipKey, usize)> {
    measure(state, events, true)
}

/// The same, if the chain is longer than a limit.
pub fn nested_beyond(
    state: &State,
    events: &[Event],
    limit: usize,
) -> Option<(MembershipKey, usize)> {
    // Deletions only shorten chains, and following them would make the plan depend on all that they remove.
    let is_too_deep = |(_, depth): &(MembershipKey, usize)| *depth > limit;
    measure(state, events, false).filter(is_too_deep)?;
    deepest_new_membership(state, events).filter(is_too_deep)
}

fn measure(state: &State, events: &[Event], with_removals: bool) -> Option<(MembershipKey, usize)> {
    let added = events.iter().filter_map(|event| {
        let Event::MembershipAdded { key, .. } = event else { return None };
        (key.is_nesting() && state.membership(key).is_none()).then_some(key)
    });
    let added: Vec<&MembershipKey> = added.collect();
    if added.is_empty() {
        return None;
    }
    let mut after = state.clone();
    for event in events.iter().filter(|event| {
        affects_nesting(event) && (with_removals || matches!(event, Event::MembershipAdded { .. }))
    }) {
        for effect in evolve(&after, LogIndex(u64::MAX), Timestamp(0), event) {
            after.apply(&effect);
        }
    }
    let above = |role: &RoleId| {
        let rows = after.grants_to(role).into_iter().filter(|(key, _)| key.is_nesting());
        rows.map(|(key, _)| key.role).collect()
    };
    let below = |role: &RoleId| after.subgroups(role);
    let (mut heights, mut depths) = (HashMap::new(), HashMap::new());
    let measured = added.into_iter().map(|key| {
        let height = longest_path(&key.role, above, &mut heights);
        (key, height + 1 + longest_path(&key.member, below, &mut depths))
    });
    measured.max_by_key(|(_, length)| *length).map(|(key, length)| (key.clone(), length))
}

fn affects_nesting(event: &Event) -> bool {
    if let Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } = event {
        return key.is_nesting();
    }
    matches!(event, Event::RoleRemoved { .. })
}

/// The number of edges on the longest path from a role; a cycle counts once. It does not recurse,
/// because stored chains can be of any length.
fn longest_path(
    start: &RoleId,
    next: impl Fn(&RoleId) -> Vec<RoleId>,
    known: &mut HashMap<RoleId, usize>,
) -> usize {
    let mut pending: Vec<(RoleId, Option<Vec<RoleId>>)> = vec![(start.clone(), None)];
    while let Some((role, neighbors)) = pending.pop() {
        if let Some(neighbors) = neighbors {
            let length = neighbors.iter().map(|neighbor| known[neighbor] + 1).max();
            known.insert(role, length.unwrap_or(0));
        } else if !known.contains_key(&role) {
            known.insert(role.clone(), 0);
            let neighbors = next(&role);
            pending.push((role, Some(neighbors.clone())));
            pending.extend(neighbors.into_iter().map(|neighbor| (neighbor, None)));
        }
    }
    known[start]
}
