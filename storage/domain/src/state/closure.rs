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

/// Most roles of a closure that are computed before they are needed.
pub(super) const NEAR_ROLES_MAX: usize = 128;

/// A role and the roles that it holds, or the nearest of them. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Closure {
    /// Sorted, for binary search.
    roles: Arc<[Handle]>,
    pub(super) is_whole: bool,
}

impl Closure {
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

    fn compute(slots: &Slots, role: Handle, len_max: usize) -> Self {
        let (mut seen, mut roles, mut next) = (HashSet::from([role]), vec![role], 0);
        while next < roles.len() && roles.len() < len_max {
            let new = slots[roles[next]].memberships().filter(|held| seen.insert(*held));
            roles.extend(new.take(len_max - roles.len()));
            next += 1;
        }
        roles.sort_unstable();
        Self { is_whole: roles.len() < len_max, roles: roles.into() }
    }
}

#[derive(Debug)]
struct CachedClosure {
    /// The change count at which this closure was last known to be valid.
    as_of: u64,
    closure: Closure,
}

#[derive(Debug, Default)]
struct CacheEntries {
    by_role: HashMap<Handle, CachedClosure>,
    /// Total number of handles, to limit memory.
    handles: usize,
    /// In a recording, whether one role held another at a change count. The rows that show it have been recorded.
    proofs: HashMap<(Handle, Handle, u64), bool>,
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

    pub(super) fn proof(
        &self,
        (holder, role): (Handle, Handle),
        prove: impl FnOnce() -> bool,
    ) -> bool {
        let key = (holder, role, self.change_count);
        let known =
            self.entries.read().unwrap_or_else(PoisonError::into_inner).proofs.get(&key).copied();
        known.unwrap_or_else(|| {
            let holds = prove();
            self.entries.write().unwrap_or_else(PoisonError::into_inner).proofs.insert(key, holds);
            holds
        })
    }

    /// The whole closure of a role, or at least `len` roles of it.
    pub(super) fn closure_of(&self, slots: &Slots, role: Handle, len: usize) -> Closure {
        let remembered = {
            let memo = self.entries.read().unwrap_or_else(PoisonError::into_inner);
            memo.by_role
                .get(&role)
                .filter(|known| known.closure.is_whole || known.closure.len() >= len)
                .map(|known| (known.as_of, known.closure.clone()))
        };
        let closure = match remembered {
            Some((as_of, closure)) if as_of == self.change_count => return closure,
            // A newer snapshot has stored it.
            Some((as_of, _)) if as_of > self.change_count => {
                return Closure::compute(slots, role, len);
            }
            Some((as_of, closure)) if self.is_unchanged_since(as_of, &closure) => closure,
            _ => Closure::compute(slots, role, len),
        };
        self.store(role, &closure);
        closure
    }

    /// Whether no change since `as_of` concerns a member inside the closure.
    fn is_unchanged_since(&self, as_of: u64, closure: &Closure) -> bool {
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

    fn store(&self, role: Handle, closure: &Closure) {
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
