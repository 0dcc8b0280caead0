//! What a source contains, in Conclave's terms.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use conclave_domain::model::records::{SECRET_VERSIONS_KEPT, Version};
use conclave_domain::types::folder_scope::Scope;
use zeroize::Zeroizing;

use super::kv_model::KvMount;
use crate::args::ids::FullId;
use crate::commands::import::values::{ValueEntry, Versions};

/// An id without the account, which may have another name in the copy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LocalId {
    /// For an id of another account it begins with that account, so that it equals no record.
    pub(super) kind: String,
    pub(super) identifier: String,
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) records: BTreeMap<LocalId, Record>,
    /// Each with the policy that declared it.
    pub(super) relations: BTreeMap<Relation, LocalId>,
    /// The variables that a write to a folder or KV path has added. Their `policy` is that of their annotations.
    pub(super) undeclared: BTreeSet<LocalId>,
    /// The permits among `relations` that such a write has added.
    pub(super) undeclared_permits: BTreeSet<Relation>,
    /// The hosts that a host factory has created, which no policy declares either.
    pub(super) enrolled: BTreeSet<LocalId>,
    /// The memberships among `relations` that an enrollment or the API has added.
    pub(super) undeclared_grants: BTreeSet<Relation>,
    pub(super) values: BTreeMap<LocalId, Zeroizing<Vec<u8>>>,
    /// Includes the current values. Empty if the source does not number them.
    pub(super) versions: BTreeMap<LocalId, Versions>,
    /// What has no counterpart in the copy, and why.
    pub(super) not_copied: Vec<String>,
    /// The secrets, if the source is Vault.
    pub(super) mount: Option<KvMount>,
}

/// A resource, which may also be a role.
pub(super) struct Record {
    pub(super) owner: LocalId,
    /// The policy that it was loaded into: only loads into that one can change it later.
    pub(super) policy: LocalId,
    pub(super) annotations: BTreeMap<String, String>,
    pub(super) restricted_to: BTreeSet<String>,
    pub(super) layers: Vec<LocalId>,
    pub(super) public_keys: Vec<String>,
    pub(super) version_numbers: BTreeSet<u32>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Relation {
    Grant { role: LocalId, member: LocalId, is_admin: bool },
    Permit { resource: LocalId, role: LocalId, privilege: String },
}

/// The directories above an identifier, nearest first.
pub(super) fn directories(identifier: &str) -> impl Iterator<Item = &str> {
    identifier.rmatch_indices('/').map(|(end, _)| &identifier[..end])
}

impl LocalId {
    pub(super) fn new(kind: &str, identifier: &str) -> Self {
        Self { kind: kind.to_owned(), identifier: identifier.to_owned() }
    }

    pub(super) fn parse(full_id: &str, own_account: &str) -> Self {
        let (account, rest) = full_id.split_once(':').unwrap_or_default();
        let (kind, identifier) = rest.split_once(':').unwrap_or_default();
        if account == own_account {
            Self::new(kind, identifier)
        } else {
            Self::new(&format!("{account}:{kind}"), identifier)
        }
    }

    pub(super) fn root() -> Self {
        Self::new("policy", "root")
    }

    pub(super) fn admin() -> Self {
        Self::new("user", "admin")
    }

    /// A folder is only a path, so it needs no record.
    pub(super) fn is_folder(&self) -> bool {
        self.kind == "folder"
    }

    pub(super) fn has_api_key(&self) -> bool {
        matches!(self.kind.as_str(), "user" | "host")
    }

    pub(super) fn in_account(&self, account: &str) -> FullId {
        let Self { kind, identifier } = self.clone();
        FullId { account: account.to_owned(), kind, identifier }
    }
}

impl Contents {
    /// Whether this is one of the records, or a folder with one of the variables in it.
    pub(super) fn includes(&self, id: &LocalId) -> bool {
        if !id.is_folder() {
            return self.records.contains_key(id);
        }
        let start = LocalId::new("variable", &format!("{}/", Scope::split(&id.identifier).0));
        self.records.range(&start..).next().is_some_and(|(next, _)| {
            next.kind == start.kind && next.identifier.starts_with(&start.identifier)
        })
    }

    /// Takes out the values of those variables that are copied.
    pub(super) fn take_values(&mut self, account: &str) -> Vec<ValueEntry> {
        let mut entries = Vec::new();
        for (id, value) in self.values.extract_if(.., |id, _| self.records.contains_key(id)) {
            let mut versions = self.versions.remove(&id).unwrap_or_default();
            let evicted =
                versions.last_key_value().and_then(|(newest, _)| Version(*newest).evicted());
            let too_old = versions.extract_if(.., |number, _| Some(Version(*number)) <= evicted);
            if let Some((last, _)) = too_old.last() {
                self.not_copied.push(format!(
                    "versions of {id} up to {last}: only the last {SECRET_VERSIONS_KEPT} versions are kept"
                ));
            }
            entries.push(ValueEntry { id: id.in_account(account), value, versions, line: 0 });
        }
        entries
    }
}

impl Record {
    pub(super) fn new(owner: LocalId, policy: LocalId) -> Self {
        Self {
            owner,
            policy,
            annotations: BTreeMap::new(),
            restricted_to: BTreeSet::new(),
            layers: Vec::new(),
            public_keys: Vec::new(),
            version_numbers: BTreeSet::new(),
        }
    }
}

impl Relation {
    /// What is given, and who gets it.
    pub(super) fn ids(&self) -> [&LocalId; 2] {
        match self {
            Self::Grant { role, member, .. } => [role, member],
            Self::Permit { resource, role, .. } => [resource, role],
        }
    }
}

impl fmt::Display for LocalId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.identifier)
    }
}

impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Grant { role, member, .. } => write!(f, "membership of {member} in {role}"),
            Self::Permit { resource, role, privilege } => {
                write!(f, "privilege {privilege} of {role} on {resource}")
            }
        }
    }
}
