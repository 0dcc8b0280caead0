//! Decides whether one role holds another.
//!
//! An owner holds every role that it owns, so the closure of `admin` contains all hosts and changes with each enrollment.
//! Only the nearest part of a large closure is therefore computed. A check searches from the other role toward that part,
//! owners first, and the whole closure is the last resort.

use std::cell::{Cell, OnceCell};
use std::collections::HashSet;

use super::closure::{Closure, NEAR_ROLES_MAX};
use super::{Handle, State};
use crate::model::effect::RowKey;
use crate::model::facet::Facet;
use crate::model::records::MembershipKey;
use crate::types::id::ResourceKind;

/// After this many steps, computing and caching the whole closure is likely to be cheaper.
const STEPS_MAX: usize = 512;

/// A role and every role that it holds.
pub(crate) struct RoleClosure<'a> {
    state: &'a State,
    role: Handle,
    near: Closure,
    whole: OnceCell<Closure>,
    steps_left: Cell<usize>,
}

/// The result of a search among the direct and indirect members of a role.
enum Search {
    /// Each of these roles is a member of the previous one.
    Found(Vec<Handle>),
    /// These are all of them.
    Exhausted(HashSet<Handle>),
    GaveUp,
}

impl State {
    pub(crate) fn closure_of(&self, role: Handle) -> RoleClosure<'_> {
        let near = self.closure_cache.closure_of(&self.slots, role, NEAR_ROLES_MAX);
        RoleClosure {
            state: self,
            role,
            near,
            whole: OnceCell::new(),
            steps_left: Cell::new(STEPS_MAX),
        }
    }
}

impl RoleClosure<'_> {
    pub(crate) fn contains(&self, role: Handle) -> bool {
        if self.state.is_recording() {
            return self.state.closure_cache.proof((self.role, role), || self.prove(role));
        }
        self.near.contains(role) || !self.near.is_whole && self.is_beyond_near(role)
    }

    /// The number of roles, if listing them costs little.
    pub(crate) fn cheap_len(&self) -> Option<usize> {
        (self.near.is_whole && (!self.state.is_recording() || self.is_stable()))
            .then(|| self.near.len())
    }

    /// All roles, in arbitrary order. The distant ones are computed only if the iteration reaches them.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Handle> {
        if self.state.is_recording() {
            self.note_whole();
        }
        let distant =
            (!self.near.is_whole).then_some(self).into_iter().flat_map(|this| this.whole().iter());
        self.near.iter().chain(distant.filter(|role| !self.near.contains(*role)))
    }

    /// Those of the `candidates` that it contains, in arbitrary order. It goes through the smaller set.
    pub(crate) fn among(
        &self,
        candidates: impl ExactSizeIterator<Item = Handle>,
        is_candidate: impl Fn(&Handle) -> bool,
    ) -> impl Iterator<Item = Handle> {
        let is_smaller = self.cheap_len().is_some_and(|len| len < candidates.len());
        let listed = is_smaller.then(|| self.iter().filter(is_candidate));
        let checked = (!is_smaller).then(|| candidates.filter(|role| self.contains(*role)));
        listed.into_iter().flatten().chain(checked.into_iter().flatten())
    }

    fn whole(&self) -> &Closure {
        self.whole.get_or_init(|| {
            self.state.closure_cache.closure_of(&self.state.slots, self.role, usize::MAX)
        })
    }

    fn is_beyond_near(&self, role: Handle) -> bool {
        match self.search(role, |one| self.near.contains(one), &self.steps_left) {
            Search::Found(_) => true,
            Search::Exhausted(_) => false,
            Search::GaveUp => self.whole().contains(role),
        }
    }

    /// Records only the rows that decide the answer: one chain of memberships, or all on one side.
    fn prove(&self, role: Handle) -> bool {
        let search = |steps| self.search(role, |one| one == self.role, &Cell::new(steps));
        let result = match search(STEPS_MAX) {
            Search::GaveUp if !self.near.is_whole || self.has_factory(self.near.iter()) => {
                search(usize::MAX)
            }
            Search::Exhausted(all) if self.has_factory(all.iter().copied()) && self.is_stable() => {
                Search::GaveUp
            }
            result @ (Search::Found(_) | Search::Exhausted(_) | Search::GaveUp) => result,
        };
        match result {
            Search::Found(chain) => {
                chain.windows(2).for_each(|pair| self.note_membership(pair[0], pair[1]));
                true
            }
            Search::Exhausted(all) => {
                for one in all {
                    self.state.note_facet(Facet::Members, &self.state.slots[one].id);
                }
                false
            }
            Search::GaveUp => self.iter().any(|one| one == role),
        }
    }

    fn search(
        &self,
        start: Handle,
        is_goal: impl Fn(Handle) -> bool,
        steps_left: &Cell<usize>,
    ) -> Search {
        if steps_left.get() == 0 {
            return Search::GaveUp;
        }
        let members = |role: Handle| {
            let slot = &self.state.slots[role];
            let likely = [self.role].into_iter().chain(slot.owner);
            likely.filter(|one| slot.membership_of(*one).is_some()).chain(slot.members())
        };
        let (mut chain, mut pending, mut seen) =
            (vec![start], vec![members(start)], HashSet::from([start]));
        while let Some((&last, others)) = chain.last().zip(pending.last_mut()) {
            let Some(steps) = steps_left.get().checked_sub(1) else { return Search::GaveUp };
            steps_left.set(steps);
            if is_goal(last) {
                return Search::Found(chain);
            } else if let Some(next) = others.find(|one| seen.insert(*one)) {
                chain.push(next);
                pending.push(members(next));
            } else {
                chain.pop();
                pending.pop();
            }
        }
        Search::Exhausted(seen)
    }

    /// Whether the closure is small, and no enrollment changes it.
    fn is_stable(&self) -> bool {
        self.near.is_whole
            && self.near.len() <= NEAR_ROLES_MAX
            && !self.has_factory(self.near.iter())
    }

    fn has_factory(&self, mut roles: impl Iterator<Item = Handle>) -> bool {
        roles.any(|role| self.state.slots[role].id.kind() == ResourceKind::HostFactory)
    }

    fn note_whole(&self) {
        for id in self.whole().iter().map(|role| &self.state.slots[role].id) {
            self.state.note_facet(Facet::Memberships, id);
            self.state.note_facet(Facet::Owned, id);
        }
    }

    fn note_membership(&self, role: Handle, member: Handle) {
        let (state, slot) = (self.state, &self.state.slots[role]);
        let id = &state.slots[member].id;
        match slot.membership_of(member) {
            Some(ownership) => state.note_key(|| {
                RowKey::Membership(MembershipKey {
                    role: slot.id.clone(),
                    member: id.clone(),
                    ownership,
                })
            }),
            None => state.note_facet(Facet::Memberships, id),
        }
    }
}
