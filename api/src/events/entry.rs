//! A log entry, decoded into what every watcher needs to know about it.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use conclave_api_core::page_cache::Cacheable;
use conclave_domain::access::folder;
use conclave_domain::journal::{Archive as _, Delta, RowChange};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, RoleId};
use conclave_domain::types::time::LogIndex;
use conclave_storage::{HistoryEntry, StorageError, View};

use super::by_resource::ByResource;
use crate::footprint;

pub(super) struct Entry {
    /// Its events include the removals that a deletion cascaded to.
    pub(super) history: HistoryEntry,
    /// The roles that have gained or lost a membership, a permission or an ownership, or have lost a variable in one
    /// of their folders.
    pub(super) grantees: BTreeSet<RoleId>,
    by_resource: OnceLock<ByResource>,
    types: OnceLock<Vec<&'static str>>,
}

impl Entry {
    pub(super) fn read(view: &View<'_>, mut history: HistoryEntry) -> Result<Self, StorageError> {
        let mut roles = BTreeSet::new();
        if history.events.iter().any(|event| written_variable(event).is_none()) {
            let delta = view.journal().delta(LogIndex(history.index))?;
            add_cascaded_removals(&mut history, &delta);
            roles = grantees(&delta);
            roles.extend(folder_grantees(view.state, &delta));
        }
        Ok(Self { history, grantees: roles, by_resource: OnceLock::new(), types: OnceLock::new() })
    }

    pub(super) fn by_resource(&self) -> &ByResource {
        self.by_resource.get_or_init(|| ByResource::new(&self.history.events))
    }

    /// The type of each event.
    pub(super) fn types(&self) -> &[&'static str] {
        self.types.get_or_init(|| self.history.events.iter().map(Event::name).collect())
    }
}

impl Cacheable for Entry {
    fn records(&self) -> usize {
        self.history.events.len()
    }

    fn bytes(&self) -> usize {
        footprint::of_events(&self.history.events)
    }

    fn replaces(&self, earlier: &Self) -> bool {
        self.history.index == earlier.history.index
    }
}

/// The stored events of a deletion do not list the resources and grants that it removed as a consequence.
pub fn add_cascaded_removals(history: &mut HistoryEntry, delta: &Delta) {
    let listed: BTreeSet<RowKey> = history.events.iter().filter_map(removed_row).collect();
    let unlisted = delta
        .changes
        .iter()
        .filter(|change| change.after.is_none() && !listed.contains(&change.key));
    let cascaded = unlisted.filter_map(RowChange::to_event);
    history.events.extend(cascaded.filter(|event| removed_row(event).is_some()));
}

/// The type of the events for which [`written_variable`] returns a variable.
pub(super) const VALUE_WRITTEN: &str = "secret-version-added";

/// The variable of a plain write, which changes nobody's access.
pub(super) fn written_variable(event: &Event) -> Option<&ResourceId> {
    if let Event::SecretVersionAdded { resource, .. } = event { Some(resource) } else { None }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "only resources and grants are reported")]
fn removed_row(event: &Event) -> Option<RowKey> {
    match event {
        Event::ResourceRemoved { resource } => Some(RowKey::Resource(resource.clone())),
        Event::MembershipRemoved { key } => Some(RowKey::Membership(key.clone())),
        Event::PermissionRemoved { key } => Some(RowKey::Permission(key.clone())),
        _ => None,
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other rows grant nothing")]
fn grantees(delta: &Delta) -> BTreeSet<RoleId> {
    let changes = delta.changes.iter().filter(|change| change.is_significant());
    let roles = changes.flat_map(RowChange::rows).filter_map(|row| match row {
        Row::Resource(_, resource) => Some(&resource.owner),
        Row::Membership(key, _) => Some(&key.member),
        Row::TemporaryMembership(key, _) => Some(&key.member),
        Row::Permission(key, _) => Some(&key.role),
        _ => None,
    });
    roles.cloned().collect()
}

/// The roles with a permit on a folder above a deleted variable, which nobody can see any more. The current permits
/// suffice, because a role is also told about a later revocation.
fn folder_grantees(state: &State, delta: &Delta) -> impl Iterator<Item = RoleId> {
    let deleted = delta.changes.iter().filter_map(|change| {
        let RowKey::Resource(id) = &change.key else { return None };
        change.after.is_none().then_some(id)
    });
    let folders: BTreeSet<ResourceId> = deleted.flat_map(folder::inherited_from).collect();
    folders.into_iter().flat_map(|folder| state.permissions(&folder)).map(|(key, _)| key.role)
}
