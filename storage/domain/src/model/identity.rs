//! What ties a user or a mapped group to an entry of a directory or identity provider.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::declare::store::Store;
use crate::model::user::UndisclosedKey;
use crate::types::id::{ResourceId, RoleId};
use crate::types::persistent::Map;
use crate::types::time::Timestamp;

/// The link between a role and its entry at one authenticator.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The entry's stable ID. `None` if it has none, if LDAP Sync keeps it, or if the next login is to record it.
    pub id: Option<String>,
    /// Whether the authenticator has created the user.
    pub is_creator: bool,
}

/// The bindings of a role, by webservice. They outlast it, so that deleting an authenticator revives no leaver's key.
pub type Bindings = BTreeMap<ResourceId, Binding>;

/// The authenticators at which a restore may have lost a role's stable ID, so that its name alone must not bind it.
pub type Holds = BTreeSet<ResourceId>;

/// The roles that have issued or reset a role's current credentials, and may have kept them.
pub type CredentialIssuers = BTreeSet<RoleId>;

/// A change of an authenticator's bindings. It is stored as it is declared, so variants are only ever appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityCommand {
    /// Records the entry that a node has found for a role, unless the role has another one.
    Bind {
        /// The user or group.
        role: RoleId,
        /// When its resource was created, so that a later role of this name is not bound.
        created_at: Timestamp,
        /// The stable ID.
        id: Option<String>,
    },
    /// Creates the user for a first single sign-on, unless the ID already has one.
    CreateUser {
        /// The user.
        user: RoleId,
        /// The stable ID.
        id: String,
        /// An API key that nobody is shown.
        key: UndisclosedKey,
    },
    /// Forgets the stable ID of one role or of all, so that the next login of that name records a new one.
    Rebind(Option<RoleId>),
    /// Removes the binding of one role or of all, so that the directory no longer governs their credentials.
    Unbind(Option<RoleId>),
    /// Lifts the [hold](Holds) of one role or of all.
    Confirm(Option<RoleId>),
}

impl IdentityCommand {
    /// Whether it is part of a login, which a follower handles too.
    pub fn is_of_login(&self) -> bool {
        matches!(self, Self::Bind { .. } | Self::CreateUser { .. })
    }
}

/// The bindings of all roles, with an index by stable ID.
#[derive(Debug, Clone, Default)]
pub(crate) struct BindingTable {
    pub(crate) by_role: Map<RoleId, Bindings>,
    pub(crate) by_id: Map<String, BTreeSet<RoleId>>,
}

impl BindingTable {
    pub(crate) fn contains_key(&self, role: &RoleId) -> bool {
        self.by_role.contains_key(role)
    }
}

impl Store<RoleId, Bindings> for BindingTable {
    fn set(&mut self, role: RoleId, value: Option<&Bindings>) {
        for id in ids(self.by_role.get(&role)) {
            let roles = self.by_id.get_or_default(id.clone());
            roles.remove(&role);
            if roles.is_empty() {
                self.by_id.remove(id);
            }
        }
        for id in ids(value) {
            self.by_id.get_or_default(id.clone()).insert(role.clone());
        }
        self.by_role.set(role, value);
    }

    fn value(&self, role: &RoleId) -> Option<Bindings> {
        self.by_role.value(role)
    }

    fn entries(&self) -> Vec<(RoleId, Bindings)> {
        self.by_role.entries()
    }
}

fn ids(bindings: Option<&Bindings>) -> impl Iterator<Item = &String> {
    bindings.into_iter().flatten().filter_map(|(_, binding)| binding.id.as_ref())
}
