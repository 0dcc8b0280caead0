//! An index of the events of one entry, with which a watcher skips the resources that cannot concern it.

use std::collections::HashMap;

use conclave_domain::event::Event;
use conclave_domain::id::{AccountName, ResourceId, ResourceKind};

use super::scope::resource_of;

/// The events of one resource.
pub(super) struct Group {
    pub(super) resource: ResourceId,
    /// Their positions in the entry, in order.
    pub(super) positions: Vec<usize>,
}

pub(super) struct ByResource {
    /// Sorted by account and identifier. Without folders.
    groups: Vec<Group>,
    /// Folders are in no list of visible resources, and concern the filters for what is below them.
    pub(super) folders: Vec<Group>,
    /// The positions of the events that have no resource.
    pub(super) others: Vec<usize>,
}

fn sort_key(id: &ResourceId) -> (&str, &str) {
    (id.account().as_str(), id.identifier())
}

impl ByResource {
    pub(super) fn new(events: &[Event]) -> Self {
        let mut positions = HashMap::<_, Vec<usize>>::new();
        for (position, event) in events.iter().enumerate() {
            positions.entry(resource_of(event)).or_default().push(position);
        }
        let others = positions.remove(&None).unwrap_or_default();
        let (folders, mut groups): (Vec<Group>, Vec<Group>) = positions
            .into_iter()
            .filter_map(|(id, positions)| Some(Group { resource: id?.clone(), positions }))
            .partition(|group| group.resource.kind() == ResourceKind::Folder);
        groups
            .sort_unstable_by(|one, other| sort_key(&one.resource).cmp(&sort_key(&other.resource)));
        Self { groups, folders, others }
    }

    /// The resources of an account whose identifier starts with a text.
    pub(super) fn starting_with(&self, account: &AccountName, text: &str) -> &[Group] {
        let rest = self.not_before((account.as_str(), text));
        &rest[..rest.partition_point(|Group { resource, .. }| {
            resource.account() == account && resource.identifier().starts_with(text)
        })]
    }

    pub(super) fn find(&self, id: &ResourceId) -> Option<&Group> {
        let rest = self.not_before(sort_key(id)).iter();
        let mut of_any_kind = rest.take_while(|group| sort_key(&group.resource) == sort_key(id));
        of_any_kind.find(|group| group.resource == *id)
    }

    /// Includes all resources that an ID in a filter selects.
    pub(super) fn named_by(&self, id: &ResourceId) -> &[Group] {
        if id.kind() == ResourceKind::Folder {
            return self.starting_with(id.account(), id.identifier());
        }
        self.find(id).map(std::slice::from_ref).unwrap_or_default()
    }

    fn not_before(&self, key: (&str, &str)) -> &[Group] {
        &self.groups[self.groups.partition_point(|group| sort_key(&group.resource) < key)..]
    }
}
