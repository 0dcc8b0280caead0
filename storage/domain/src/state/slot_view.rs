//! A slot as the permission checks see it. Each method records what it reads.

use super::handle::HandleSet;
use super::slots::{PermissionEntry, RoleData};
use super::{Handle, Slot, State};
use crate::model::facet::Facet;
use crate::types::id::Id;

#[derive(Clone, Copy)]
pub(crate) struct SlotView<'a> {
    state: &'a State,
    slot: &'a Slot,
}

impl State {
    pub(crate) fn slot(&self, handle: Handle) -> SlotView<'_> {
        SlotView { state: self, slot: &self.slots[handle] }
    }
}

impl<'a> SlotView<'a> {
    pub(crate) fn id(self) -> &'a Id {
        &self.slot.id
    }

    pub(crate) fn is_role(self) -> bool {
        self.read(Facet::Record).role.is_some()
    }

    /// `None` if it is not a resource.
    pub(crate) fn owner(self) -> Option<Handle> {
        self.read(Facet::Record).owner
    }

    /// Those of a folder are sorted by the handle of their role.
    pub(crate) fn permissions(self) -> &'a [PermissionEntry] {
        &self.read(Facet::Permissions).permissions
    }

    /// The roles that hold this one directly.
    pub(crate) fn members(self) -> impl Iterator<Item = Handle> {
        self.read(Facet::Members).members()
    }

    /// The same, except by ownership.
    pub(crate) fn grantees(self) -> impl Iterator<Item = Handle> {
        self.role(Facet::Members).into_iter().flat_map(|data| {
            let rows = data.members.iter().filter(|((_, is_owner), _)| !is_owner);
            rows.map(|((member, _), _)| member).chain(data.temporary_members.iter()).copied()
        })
    }

    /// The roles that this one holds directly.
    pub(crate) fn memberships(self) -> impl Iterator<Item = Handle> {
        self.read(Facet::Owned);
        self.read(Facet::Memberships).memberships()
    }

    /// The same, except by ownership. The cost does not depend on what it owns.
    pub(crate) fn granted_roles(self) -> impl Iterator<Item = Handle> {
        self.role(Facet::Memberships).into_iter().flat_map(|data| {
            let rows = data.memberships.iter().take_while(|(is_owner, _)| !is_owner);
            rows.map(|(_, role)| role).chain(data.temporary_groups.iter()).copied()
        })
    }

    pub(crate) fn owns_anything(self) -> bool {
        self.role(Facet::Owned).is_some_and(|data| !data.owned_resources.is_empty())
    }

    /// The resources that it owns, and the resources and folders on which it has a permission.
    pub(crate) fn reach(self) -> impl Iterator<Item = &'a HandleSet> {
        self.read(Facet::Owned);
        self.role(Facet::Permitted)
            .into_iter()
            .flat_map(|data| [&data.owned_resources, &data.permitted_resources])
    }

    fn role(self, facet: Facet) -> Option<&'a RoleData> {
        self.read(facet).role_data.as_deref()
    }

    fn read(self, facet: Facet) -> &'a Slot {
        self.state.note_facet(facet, &self.slot.id);
        self.slot
    }
}
