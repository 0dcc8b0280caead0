//! What has happened to the rows of an entry since then.

use std::collections::{BTreeMap, BTreeSet};

use super::archive::Archive;
use super::delta::{Delta, Origin, RowChange, Summary};
use super::rows::{anchor, created_at, declaring_policy, enclosing_policies, grantee};
use crate::model::effect::{Row, RowKey};
use crate::model::feature_level::UNDO_BY_INCARNATION;
use crate::model::records::Resource;
use crate::state::State;
use crate::types::id::{Id, ResourceKind};
use crate::types::time::LogIndex;

/// The later removals and undos that concern one entry. The state alone cannot tell a row that the entry removed
/// from one that was added back and then revoked.
#[derive(Default)]
pub(super) struct Later {
    removals: BTreeMap<RowKey, Vec<LogIndex>>,
    reverted: BTreeSet<RowKey>,
    /// For each record that a later entry has deleted, its row before the first such entry.
    records: BTreeMap<Id, Resource>,
}

impl Later {
    pub(super) fn read<A: Archive>(
        state: &State,
        archive: &A,
        entry: LogIndex,
        delta: &Delta,
    ) -> Result<Self, A::Error> {
        let mut keys: BTreeSet<_> = delta.changes.iter().map(|change| change.key.clone()).collect();
        let rows = delta.changes.iter().flat_map(RowChange::rows);
        let removed = delta.changes.iter().filter_map(|change| change.before.as_deref());
        keys.extend(removed.flat_map(|row| enclosing_policies(state, row)).map(RowKey::Resource));
        let mut seen = BTreeSet::new();
        let has_policies = state.feature_level() >= UNDO_BY_INCARNATION;
        for id in rows
            .flat_map(|row| {
                [anchor(row), grantee(row), declaring_policy(row).filter(|_| has_policies)]
            })
            .flatten()
        {
            keys.extend(
                with_owners(state, id)
                    .take_while(|id| seen.insert(*id))
                    .cloned()
                    .map(RowKey::Resource),
            );
        }
        let is_wanted = |one: &Summary| one.removed > 0 || matches!(one.origin, Origin::Undo(_));
        let (mut later, mut undos) = (Self::default(), BTreeSet::new());
        for (index, origin, changes) in archive.changes_after(entry, &is_wanted, &keys)? {
            let undone = if let Origin::Undo(undone) = origin { Some(undone) } else { None };
            undos.extend(undone.map(|_| index));
            // Taking back a later addition revokes nothing that the entry had.
            let is_rollback = undone.is_some_and(|one| one > entry && !undos.contains(&one));
            for RowChange { key, before, after } in changes {
                if let Some(Row::Resource(id, old)) = before.as_deref() {
                    later.records.entry(id.clone()).or_insert_with(|| old.clone());
                }
                if undone == Some(entry) {
                    later.reverted.insert(key);
                } else if after.is_none() && !is_rollback {
                    later.removals.entry(key).or_default().push(index);
                } else if let (None, Some(entries)) = (before, later.removals.get_mut(&key)) {
                    entries.retain(|removal| Some(*removal) != undone);
                }
            }
        }
        Ok(later)
    }

    /// The last entry that removed a row and was not undone.
    pub(super) fn removal(&self, key: &RowKey) -> Option<LogIndex> {
        self.removals.get(key)?.last().copied()
    }

    /// Whether an earlier undo of the entry has dealt with a row.
    pub(super) fn is_reverted(&self, key: &RowKey) -> bool {
        self.reverted.contains(key)
    }

    /// The record that the entry referred to, if that may no longer be the current one.
    pub(super) fn record(&self, id: &Id) -> Option<&Resource> {
        self.records.get(id)
    }
}

/// Those of these existing permits that did not exist before an entry, or that applied to an earlier user of the same name.
pub(super) fn added_since<A: Archive>(
    state: &State,
    archive: &A,
    entry: LogIndex,
    delta: &Delta,
    permits: &BTreeSet<RowKey>,
) -> Result<Vec<RowKey>, A::Error> {
    if permits.is_empty() {
        return Ok(Vec::new());
    }
    let records = permits.iter().flat_map(|permit| path_to_user(state, permit));
    let keys: BTreeSet<_> = records.chain(permits.iter().cloned()).collect();
    let is_wanted = |one: &Summary| one.added + one.changed + one.removed > 0;
    let later = archive.changes_after(entry, &is_wanted, &keys)?;
    let own = keys.iter().filter_map(|key| delta.find(key));
    let mut old_rows = BTreeMap::new();
    for change in own.chain(later.iter().flat_map(|(_, _, changes)| changes)) {
        old_rows.entry(&change.key).or_insert(change.before.as_deref());
    }
    let is_replaced = |record: &RowKey| {
        old_rows.get(record).is_some_and(|old| {
            old.and_then(created_at) != state.row(record).as_ref().and_then(created_at)
        })
    };
    let is_new = |permit: &&RowKey| {
        let records = path_to_user(state, permit);
        old_rows.get(permit) == Some(&None)
            || !records.is_empty() && records.iter().all(is_replaced)
    };
    Ok(permits.iter().filter(is_new).cloned().collect())
}

/// The role of a permit and its owners, up to the first user; empty if there is none.
fn path_to_user(state: &State, permit: &RowKey) -> Vec<RowKey> {
    let mut seen = BTreeSet::new();
    if let RowKey::Permission(permit) = permit
        && state.feature_level() >= UNDO_BY_INCARNATION
        && with_owners(state, &permit.role)
            .take_while(|id| seen.insert(*id))
            .any(|id| id.kind() == ResourceKind::User)
    {
        return seen.into_iter().cloned().map(RowKey::Resource).collect();
    }
    Vec::new()
}

/// A record, its owner, and so on. This can be endless.
fn with_owners<'a>(state: &'a State, id: &'a Id) -> impl Iterator<Item = &'a Id> {
    std::iter::successors(Some(id), |id| Some(&state.resource(id)?.owner))
}
