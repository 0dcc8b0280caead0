//! What has happened to the rows of an entry since then.

use std::collections::{BTreeMap, BTreeSet};

use super::archive::Archive;
use super::delta::{Delta, Origin, RowChange, Summary};
use super::rows::{created_at, grantee, subject};
use crate::effect::RowKey;
use crate::id::Id;
use crate::time::{LogIndex, Timestamp};

/// The later removals and undos that concern one entry. The state alone cannot tell a row that the entry removed
/// from one that was added back and then revoked.
#[derive(Default)]
pub(super) struct Later {
    removals: BTreeMap<RowKey, Vec<LogIndex>>,
    reverted: BTreeSet<RowKey>,
    /// For each record that a later entry has deleted, its incarnation before the first such entry.
    incarnations: BTreeMap<Id, Timestamp>,
}

impl Later {
    pub(super) fn read<A: Archive>(
        archive: &A,
        entry: LogIndex,
        delta: &Delta,
    ) -> Result<Self, A::Error> {
        let rows = delta.changes.iter().flat_map(RowChange::rows);
        let ids: BTreeSet<&Id> =
            rows.flat_map(|row| [subject(row), grantee(row)]).flatten().collect();
        let is_wanted = |one: &Summary| one.removed > 0 || matches!(one.origin, Origin::Undo(_));
        let (mut later, mut undos) = (Self::default(), BTreeSet::new());
        for (index, origin) in archive.entries_after(entry, &is_wanted)? {
            let undone = if let Origin::Undo(undone) = origin { Some(undone) } else { None };
            undos.extend(undone.map(|_| index));
            // Taking back a later addition revokes nothing that the entry had.
            let is_rollback = undone.is_some_and(|one| one > entry && !undos.contains(&one));
            for RowChange { key, before, after } in archive.delta(index)?.changes {
                let record = if let RowKey::Resource(id) = &key { ids.get(id) } else { None };
                if record.is_none() && delta.find(&key).is_none() {
                    continue;
                }
                if let Some((id, old)) = record.zip(before.as_deref().and_then(created_at)) {
                    later.incarnations.entry((*id).clone()).or_insert(old);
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

    /// The incarnation that the entry referred to, if that may no longer be the current one.
    pub(super) fn incarnation(&self, id: &Id) -> Option<Timestamp> {
        self.incarnations.get(id).copied()
    }
}
