//! Cache of role closures (all roles that a role holds).
//!
//! Each cached closure stores the number of membership changes at the time it was computed. Later
//! changes to members outside the closure cannot affect it, so it stays valid unless a member
//! inside it has changed. Creating a host thus invalidates only the closures of its policy's
//! owners.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, PoisonError, RwLock};

use super::handle::Handle;
use super::slots::Slots;

/// How many recent membership changes are kept; older closures are computed again.
const GRAPH_CHANGES_KEPT: usize = 1024;
/// Most handles in all cached closures together: 32 MiB.
const CACHED_HANDLES_MAX: usize = 8 << 20;

/// A role and every role it holds. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct RoleClosure {
    /// Sorted, for binary search.
    roles: Arc<[Handle]>,
}

impl RoleClosure {
    /// Whether the role is among them.
    pub(crate) fn contains(&self, role: Handle) -> bool {
        self.roles.binary_search(&role).is_ok()
    }

    /// The number of roles.
    pub(crate) fn len(&self) -> usize {
        self.roles.len()
    }

    /// All roles, in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Handle> {
        self.roles.iter().copied()
    }

    fn compute(slots: &Slots, role: Handle) -> Self {
        let mut seen = HashSet::from([role]);
        let mut pending = vec![role];
        while let Some(next) = pending.pop() {
            for held in slots[next].memberships() {
                if seen.insert(held) {
                    pending.push(held);
                }
            }
        }
        let mut roles: Vec<Handle> = seen.into_iter().collect();
        roles.sort_unstable();
        Self { roles: roles.into() }
    }
}

#[derive(Debug)]
struct CachedClosure {
    /// The change count at which this closure was last known to be valid.
    as_of: u64,
    closure: RoleClosure,
}

#[derive(Debug, Default)]
struct CacheEntries {
    by_role: HashMap<Handle, CachedClosure>,
    /// Total number of handles, to limit memory.
    handles: usize,
}

/// The cached closures and the recent membership changes.
#[derive(Debug, Default)]
pub(crate) struct ClosureCache {
    entries: Arc<RwLock<CacheEntries>>,
    /// How many membership rows have ever been added or removed.
    change_count: u64,
    /// The members of the most recently changed rows, newest last.
    recent_changes: Arc<VecDeque<Handle>>,
}

/// A clone may change in other ways than the original, so it starts with an empty cache.
impl Clone for ClosureCache {
    fn clone(&self) -> Self {
        let recent_changes = Arc::clone(&self.recent_changes);
        Self { entries: Arc::default(), change_count: self.change_count, recent_changes }
    }
}

impl ClosureCache {
    /// Uses the cached closures of an earlier version of the same state.
    pub(crate) fn share_with(&mut self, earlier: &Self) {
        self.entries = Arc::clone(&earlier.entries);
    }

    /// Records that a membership row of this member was added or removed.
    pub(crate) fn record_change(&mut self, member: Handle) {
        self.change_count += 1;
        let recent_changes = Arc::make_mut(&mut self.recent_changes);
        if recent_changes.len() == GRAPH_CHANGES_KEPT {
            recent_changes.pop_front();
        }
        recent_changes.push_back(member);
    }

    /// The closure of a role.
    pub(crate) fn closure_of(&self, slots: &Slots, role: Handle) -> RoleClosure {
        let remembered = {
            let memo = self.entries.read().unwrap_or_else(PoisonError::into_inner);
            memo.by_role.get(&role).map(|known| (known.as_of, known.closure.clone()))
        };
        let closure = match remembered {
            Some((as_of, closure)) if as_of == self.change_count => return closure,
            // A newer snapshot has stored it.
            Some((as_of, _)) if as_of > self.change_count => {
                return RoleClosure::compute(slots, role);
            }
            Some((as_of, closure)) if self.is_unchanged_since(as_of, &closure) => closure,
            _ => RoleClosure::compute(slots, role),
        };
        self.store(role, &closure);
        closure
    }

    /// Whether no change since `as_of` concerns a member inside the closure.
    fn is_unchanged_since(&self, as_of: u64, closure: &RoleClosure) -> bool {
        usize::try_from(self.change_count - as_of).is_ok_and(|moves| {
            moves <= self.recent_changes.len()
                && !self
                    .recent_changes
                    .iter()
                    .rev()
                    .take(moves)
                    .any(|member| closure.contains(*member))
        })
    }

    fn store(&self, role: Handle, closure: &RoleClosure) {
        let mut memo = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        if memo.handles + closure.roles.len() > CACHED_HANDLES_MAX {
            *memo = CacheEntries::default();
        }
        memo.handles += closure.roles.len();
        let known = CachedClosure { as_of: self.change_count, closure: closure.clone() };
        if let Some(before) = memo.by_role.insert(role, known) {
            memo.handles -= before.closure.roles.len();
        }
    }
}
