//! The records of the journal. [`Summary`], [`Scope`] and [`SecretChange`] are stored as they are declared, so their
//! fields never change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::rows::{created_at, declaring_policy, is_equivalent, is_grant, subject};
use crate::access::rbac::root_policy;
use crate::model::effect::{Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::REVOCATION;
use crate::model::journal::Attachment;
pub use crate::model::journal::Origin;
use crate::model::records::Version;
use crate::model::removal::removal_event;
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::types::time::{LogIndex, Timestamp};

/// Describes an entry without its rows, so that the journal can be listed cheaply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The entry.
    pub index: LogIndex,
    /// The time of the request.
    pub at: Timestamp,
    /// The role that sent the request; `None` for a node.
    pub actor: Option<RoleId>,
    /// The ID of the command.
    pub request_id: [u8; 16],
    /// What kind of request it was.
    pub origin: Origin,
    /// The account that it changed. A deletion can also cascade into others.
    pub account: AccountName,
    /// The policies that govern the changed rows. After a write to a folder or a move, also the folders and the
    /// roles through which the variables could be written.
    pub policies: BTreeSet<ResourceId>,
    /// The number of resources, memberships, permissions and annotations that it added.
    pub added: usize,
    /// The number of those that it changed, and of the secrets that a write to a folder gave another value.
    pub changed: usize,
    /// The number of those that it removed.
    pub removed: usize,
    /// The number of secrets whose values it moved to the trash.
    pub trashed_secrets: usize,
    /// Whether its trash was kept.
    pub is_reversible: bool,
    /// The entry that has last undone it, or a part of it.
    pub undone_by: Option<LogIndex>,
    /// Stored after the other fields, and only if it is not empty.
    #[serde(skip)]
    pub scope: Scope,
    /// The time with which the rows of a staged change are dated, if it differs from that of the commit. Stored after
    /// the scope.
    #[serde(skip)]
    pub decided_at: Option<Timestamp>,
}

/// Who governs an entry. It is empty below [`crate::model::feature_level::REVOCATION`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope {
    /// The policy on whose path the actor was allowed to delete any record.
    pub branch: Option<ResourceId>,
    /// That policy, the ones that the summary names, the roles that could update its folders, and the policies that
    /// declared any of these.
    pub lineage: BTreeMap<ResourceId, Incarnation>,
    /// The policies with rows that the last undo has skipped, and that another one may still restore.
    pub remaining: BTreeSet<ResourceId>,
}

/// A policy as it was after an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    /// Compared only for equality, so a wrong clock does no harm.
    pub created_at: Timestamp,
    /// The policy that declared it.
    pub declared_by: Option<ResourceId>,
}

impl Scope {
    pub(super) fn of<'a>(
        state: &'a State,
        policies: &'a BTreeSet<ResourceId>,
        branch: Option<&'a ResourceId>,
    ) -> Self {
        let mut scope = Self { branch: branch.cloned(), ..Self::default() };
        let mut pending: Vec<_> = policies.iter().chain(branch).collect();
        while let Some(id) = pending.pop() {
            let Some(policy) = state.resource(id) else { continue };
            let (created_at, declared_by) = (policy.created_at, policy.policy.clone());
            if scope.lineage.insert(id.clone(), Incarnation { created_at, declared_by }).is_none() {
                pending.extend(&policy.policy);
            }
        }
        scope
    }
}

impl Summary {
    /// Whether the entry exists for a role. In another account than its own, only its own changes do.
    pub fn is_open_to(&self, state: &State, role: &RoleId) -> bool {
        *role.account() == self.account
            || (self.actor.as_ref() == Some(role) && state.feature_level() >= REVOCATION)
    }

    /// Whether it has removed a row or a value.
    pub fn has_removals(&self) -> bool {
        self.removed + self.trashed_secrets > 0
    }

    /// The folders whose secrets a write or a move has changed. An undo of that change has the same ones.
    pub fn folders(&self) -> impl Iterator<Item = &ResourceId> {
        self.policies.iter().filter(|id| id.kind() == ResourceKind::Folder)
    }

    /// Whether the entry is a write to a folder, a move, or the undo of either, given its [`Delta::secrets`].
    pub fn is_of_secrets(&self, secrets: &BTreeMap<ResourceId, SecretChange>) -> bool {
        !secrets.is_empty() || self.folders().next().is_some()
    }

    /// The time from which the period for an undo is measured.
    pub fn undo_period_start(&self, state: &State) -> Timestamp {
        state.retention_time().map_or(self.at, |row| row.earliest_time_of(self.index, self.at))
    }

    /// Whether it is too late to undo the entry, or was never possible.
    pub fn is_final(&self, state: &State, now: Timestamp) -> bool {
        state.retention().is_none_or(|retention| {
            !self.is_reversible
                || self.index <= retention.trash_after
                || self.undo_period_start(state) < retention.undo_cutoff(now)
        })
    }
}

/// A row before and after an entry. At least one side exists. Both are equal if the row only provides context for
/// a value that was moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowChange {
    /// The key of the row.
    pub key: RowKey,
    /// `None` if the entry added the row.
    pub before: Option<Arc<Row>>,
    /// `None` if the entry removed the row.
    pub after: Option<Arc<Row>>,
}

impl RowChange {
    /// The sides that exist.
    pub fn rows(&self) -> impl Iterator<Item = &Row> {
        self.before.as_deref().into_iter().chain(self.after.as_deref())
    }

    /// Whether users would call this a change, rather than a consequence of another row's change.
    pub fn is_significant(&self) -> bool {
        let is_implied = matches!(self.key, RowKey::Role(_))
            || matches!(&self.key, RowKey::Membership(key) if key.ownership)
            || (matches!(self.key, RowKey::Credential(_)) && self.rows().count() == 1);
        !is_implied && !is_equivalent(self.before.as_deref(), self.after.as_deref())
    }

    /// The event that describes a significant change.
    #[expect(clippy::wildcard_enum_match_arm, reason = "a delta has no other rows")]
    pub fn to_event(&self) -> Option<Event> {
        if !self.is_significant() {
            return None;
        }
        let Some(after) = self.after.as_deref() else {
            return removal_event(&self.key);
        };
        Some(match after.clone() {
            Row::Resource(resource, row) if self.before.is_some() => {
                Event::OwnerChanged { resource, owner: row.owner }
            }
            Row::Resource(resource, row) => {
                Event::ResourceAdded { resource, owner: row.owner, policy: row.policy }
            }
            Row::Membership(key, row) => {
                Event::MembershipAdded { key, admin_option: row.admin_option, policy: row.policy }
            }
            Row::Permission(key, row) => Event::PermissionAdded { key, policy: row.policy },
            Row::Annotation(resource, name, annotation) => {
                Event::AnnotationSet { resource, name, annotation }
            }
            Row::Credential(role, row) => {
                Event::RestrictionChanged { role, restricted_to: row.restricted_to }
            }
            _ => return None,
        })
    }
}

/// What a write to a folder, a move, or the undo of either has done to the versions of one variable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretChange {
    /// The newest version after the entry. Its date tells it from a version of a later variable with the same ID.
    pub newest: Option<(Version, Timestamp)>,
    /// What an undo goes back to.
    pub source: Source,
}

/// What preceded a [`SecretChange`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The version that was current; `None` if the variable had no value.
    Replaced(Option<Version>),
    /// The variable that had the versions.
    Moved(ResourceId),
}

impl SecretChange {
    /// Whether the variable has the value that the entry left, possibly as a later version.
    pub(super) fn is_current(&self, state: &State, id: &ResourceId) -> bool {
        let Some(versions) = state.secret(id).map(|secret| &secret.versions) else {
            return self.newest.is_none() && state.resource(id).is_some();
        };
        self.newest.zip(versions.last_key_value()).is_some_and(|((left, at), (number, now))| {
            versions.get(&left).is_some_and(|then| {
                let is_same =
                    !then.is_destroyed() && then.fingerprint.is_same_value(now.fingerprint);
                then.created_at == at && (left == *number || is_same)
            })
        })
    }
}

/// The rows of the policy that one entry changed, including those that a deletion cascaded to. It has no secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delta {
    /// Sorted by key.
    pub changes: Vec<RowChange>,
    /// What the entry itself attached. An undo may remove these, but nothing that was attached later.
    pub attached: BTreeSet<Attachment>,
    /// The variables that got a value or moved, by their ID after the entry. The old values are ordinary versions, so
    /// none of them is in the trash.
    pub secrets: BTreeMap<ResourceId, SecretChange>,
}

impl Delta {
    /// The old and the new ID of each secret that the entry moved.
    pub fn moves(&self) -> impl Iterator<Item = (&ResourceId, &ResourceId)> {
        self.secrets.iter().filter_map(|(to, change)| {
            if let Source::Moved(from) = &change.source { Some((from, to)) } else { None }
        })
    }

    /// Whether the entry created a record.
    pub fn has_created(&self, id: &ResourceId) -> bool {
        self.find(&RowKey::Resource(id.clone())).is_some_and(|change| change.before.is_none())
    }

    /// The change of a row.
    pub fn find(&self, key: &RowKey) -> Option<&RowChange> {
        self.changes.get(self.changes.binary_search_by(|change| change.key.cmp(key)).ok()?)
    }

    /// A row as it was before the entry, if the entry changed or removed it.
    pub fn before(&self, key: &RowKey) -> Option<&Row> {
        self.find(key)?.before.as_deref()
    }

    /// The policy that declared a row or its record. If the entry has created or deleted that policy, the one that
    /// declared it takes its place.
    pub(super) fn governor(&self, state: &State, row: &Row) -> Option<ResourceId> {
        let id = subject(row)?;
        let record = |id: &ResourceId| self.find(&RowKey::Resource(id.clone()));
        let is_own = is_grant(row) || matches!(row, Row::Resource(..));
        let first = match (!is_own).then(|| record(id)).flatten() {
            Some(change) => declaring_policy(change.rows().next()?),
            None if matches!(row, Row::Credential(..)) => {
                state.resource(id).and_then(|resource| resource.policy.as_ref())
            }
            None => declaring_policy(row),
        };
        let mut policies = std::iter::successors(first, |policy| {
            declaring_policy(record(policy)?.rows().next()?)
                .filter(|outer| outer.identifier().len() < policy.identifier().len())
        });
        let is_kept = |change: &RowChange| {
            change.before.as_deref().and_then(created_at)
                == change.after.as_deref().and_then(created_at)
        };
        let found = policies.find(|policy| record(policy).is_none_or(is_kept));
        Some(found.cloned().unwrap_or_else(|| root_policy(id.account())))
    }

    /// The governors of all rows.
    pub(super) fn governors(&self, state: &State) -> BTreeSet<ResourceId> {
        // Grants and resources with the same declaring policy have the same result.
        let mut previous = None;
        let rows = self.changes.iter().flat_map(RowChange::rows);
        let rows = rows.filter(|row| !matches!(row, Row::TemporaryMembership(..))).filter(|&row| {
            let policy =
                declaring_policy(row).filter(|_| is_grant(row) || matches!(row, Row::Resource(..)));
            policy.is_none_or(|policy| previous.replace(policy) != Some(policy))
        });
        rows.filter_map(|row| self.governor(state, row)).collect()
    }
}
