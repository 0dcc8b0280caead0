//! An index of the events of one entry, with which a watcher skips the resources that cannot concern it.

use std::collections::HashMap;

use conclave_domain::model::event::Event;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};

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
    /// Folders are in no list of visible resources, and concern the filters for what is below them. Also sorted.
    folders: Vec<Group>,
    /// The positions of the events that have no resource.
    pub(super) others: Vec<usize>,
}

fn sort_key(id: &ResourceId) -> (&str, &str) {
    (id.account().as_str(), id.identifier())
}

fn not_before<'a>(groups: &'a [Group], key: (&str, &str)) -> &'a [Group] {
    &groups[groups.partition_point(|group| sort_key(&group.resource) < key)..]
}

fn starting_with<'a>(groups: &'a [Group], account: &AccountName, text: &str) -> &'a [Group] {
    let rest = not_before(groups, (account.as_str(), text));
    &rest[..rest.partition_point(|Group { resource, .. }| {
        resource.account() == account && resource.identifier().starts_with(text)
    })]
}

impl ByResource {
    pub(super) fn new(events: &[Event]) -> Self {
        let mut positions = HashMap::<_, Vec<usize>>::new();
        for (position, event) in events.iter().enumerate() {
            positions.entry(resource_of(event)).or_default().push(position);
        }
        let others = positions.remove(&None).unwrap_or_default();
        let mut all: Vec<Group> = positions
            .into_iter()
            .filter_map(|(id, positions)| Some(Group { resource: id?.clone(), positions }))
            .collect();
        all.sort_unstable_by(|one, other| sort_key(&one.resource).cmp(&sort_key(&other.resource)));
        let (folders, groups) =
            all.into_iter().partition(|group| group.resource.kind() == ResourceKind::Folder);
        Self { groups, folders, others }
    }

    /// The resources of an account whose identifier starts with a text.
    pub(super) fn starting_with(&self, account: &AccountName, text: &str) -> &[Group] {
        starting_with(&self.groups, account, text)
    }

    /// The folders of an account whose path starts with a text.
    pub(super) fn folders_starting_with(&self, account: &AccountName, text: &str) -> &[Group] {
        starting_with(&self.folders, account, text)
    }

    pub(super) fn find(&self, id: &ResourceId) -> Option<&Group> {
        let rest = not_before(&self.groups, sort_key(id)).iter();
        let mut of_any_kind = rest.take_while(|group| sort_key(&group.resource) == sort_key(id));
        of_any_kind.find(|group| group.resource == *id)
    }

    /// Includes all resources that an ID in a filter selects.
    pub(super) fn named_by(&self, id: &ResourceId) -> &[Group] {
        if id.kind() == ResourceKind::Folder {
            return self.starting_with(id.account(), id.path());
        }
        self.find(id).map_or_default(std::slice::from_ref)
    }
}
