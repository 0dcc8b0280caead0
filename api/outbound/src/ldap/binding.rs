//! Decides whether a directory entry is the one that an imported user or group stands for. LDAP Sync and logins use the
//! same rule, so a new entry with a reused name gains nothing before the next run either.

use conclave_domain::model::annotation::{SYNC_DISABLED, SYNC_UPSTREAM_ID, value::NONE};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;

use crate::ldap::entry::{CREATED_ATTRIBUTE, DirectoryEntry, ID_ATTRIBUTES};

/// What is known about the entry of a role, apart from its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Binding {
    /// Nothing yet.
    Unbound,
    /// Its stable ID, as [`DirectoryEntry::id`] returns it.
    Id(String),
    /// It was gone before its ID was recorded, but existed at this time.
    ExistedAt(Timestamp),
}

impl Binding {
    /// Reads the annotations that LDAP Sync has set.
    pub fn of(state: &State, role: &RoleId) -> Self {
        let text = |name| state.annotation(role, name).map(|one| one.value.as_str());
        match (text(SYNC_UPSTREAM_ID), text(SYNC_DISABLED), state.resource(role)) {
            (Some(id), ..) if id.contains('=') => Self::Id(id.to_owned()),
            (Some(NONE), _, Some(record)) | (_, Some("true"), Some(record)) => {
                Self::ExistedAt(record.created_at)
            }
            _ => Self::Unbound,
        }
    }

    /// Whether an entry with the role's name is the role's entry; `None` if that cannot be told.
    pub fn is_same(&self, entry: &DirectoryEntry) -> Option<bool> {
        match self {
            Self::Unbound => Some(true),
            Self::Id(id) => Some(entry.id(self.attribute()?)? == *id),
            Self::ExistedAt(time) => match entry.created_at() {
                // A newer entry can also be the same person in a new directory.
                Some(created) => (created <= *time).then_some(true),
                None => entry.ids(None).next().is_none().then_some(true),
            },
        }
    }

    /// Whether an entry may log in as the role. An authenticator's account may be unable to read the IDs that servers
    /// assign, and then the name decides.
    pub(super) fn admits(&self, entry: &DirectoryEntry) -> bool {
        let is_assigned = || self.attribute().is_some_and(|name| ID_ATTRIBUTES.contains(&name));
        self.is_same(entry).unwrap_or_else(|| is_assigned() && entry.ids(None).next().is_none())
    }

    /// The attributes that [`Self::admits`] reads.
    pub(super) fn attributes(&self) -> Vec<&str> {
        let Some(own) = self.attribute() else { return Vec::new() };
        ID_ATTRIBUTES.into_iter().filter(|name| *name != own).chain([own]).collect()
    }

    /// The attribute that it compares.
    pub fn attribute(&self) -> Option<&str> {
        match self {
            Self::Unbound => None,
            Self::Id(id) => id.split_once('=').map(|(attribute, _)| attribute),
            Self::ExistedAt(_) => Some(CREATED_ATTRIBUTE),
        }
    }
}
