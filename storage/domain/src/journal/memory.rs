//! An archive in memory, for tests and models that have no disk.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use super::archive::{Archive, Excerpt, Write};
use super::delta::{Delta, Summary};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::records::{Sealed, Version};
use crate::types::id::ResourceId;
use crate::types::time::LogIndex;

/// The values, summaries, deltas and trash that a node keeps on disk; see [`crate::apply::apply_in_memory`].
///
/// The trash is ordered by [`RowKey`] and not by the encoded key, so an undo may restore the same rows in another order
/// than on a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryArchive {
    values: BTreeMap<(ResourceId, Version), Sealed>,
    summaries: BTreeMap<LogIndex, Summary>,
    deltas: BTreeMap<LogIndex, Delta>,
    trash: BTreeMap<LogIndex, BTreeMap<RowKey, Row>>,
}

impl MemoryArchive {
    /// Stores the result of an entry.
    pub fn store(&mut self, events: &[Event], effects: &[Effect], writes: Vec<Write>) {
        if let Some(Event::AccountDeleted { account }) = events.first() {
            for summary in self.summaries.values().filter(|summary| summary.account == *account) {
                self.trash.remove(&summary.index);
            }
        }
        for write in writes {
            self.write(write);
        }
        for effect in effects {
            if let Effect::Delete(RowKey::SecretValue(id, version)) = effect {
                self.values.remove(&(id.clone(), *version));
            } else if let Effect::Put(row) = effect
                && let Row::SecretValue(id, version, sealed) = &**row
            {
                // No effect deletes the evicted version, because the new one overwrites it on disk.
                if let Some(evicted) = version.evicted() {
                    self.values.remove(&(id.clone(), evicted));
                }
                self.values.insert((id.clone(), *version), sealed.clone());
            }
        }
    }

    fn write(&mut self, write: Write) {
        match write {
            Write::Summary(summary) => {
                self.summaries.insert(summary.index, *summary);
            }
            Write::Delta(entry, delta) => {
                self.deltas.insert(entry, delta);
            }
            Write::Trash(entry, Effect::Put(row)) => {
                self.trash.entry(entry).or_default().insert(row.key(), Row::clone(&row));
            }
            Write::Trash(entry, Effect::Delete(key)) => {
                self.trash.entry(entry).or_default().remove(&key);
            }
            Write::ExpireDeltas(through) => {
                self.summaries.retain(|entry, _| *entry > through);
                self.deltas.retain(|entry, _| *entry > through);
            }
            Write::ExpireTrash(through) => self.trash.retain(|entry, _| *entry > through),
        }
    }
}

impl Archive for MemoryArchive {
    type Error = Infallible;

    fn value(&self, id: &ResourceId, version: Version) -> Result<Option<Sealed>, Infallible> {
        Ok(self.values.get(&(id.clone(), version)).cloned())
    }

    fn summary(&self, entry: LogIndex) -> Result<Option<Summary>, Infallible> {
        Ok(self.summaries.get(&entry).cloned())
    }

    fn changes_after(
        &self,
        entry: LogIndex,
        is_wanted: &dyn Fn(&Summary) -> bool,
        keys: &BTreeSet<RowKey>,
    ) -> Result<Vec<Excerpt>, Infallible> {
        let wanted = self.summaries.values().filter(|one| one.index > entry && is_wanted(one));
        let excerpts = wanted.filter_map(|summary| {
            let changes = self.deltas.get(&summary.index)?.changes.iter();
            let changes = changes.filter(|change| keys.contains(&change.key));
            Some((summary.index, summary.origin.clone(), changes.cloned().collect()))
        });
        Ok(excerpts.collect())
    }

    fn delta(&self, entry: LogIndex) -> Result<Delta, Infallible> {
        Ok(self.deltas.get(&entry).cloned().unwrap_or_default())
    }

    fn trash(&self, entry: LogIndex) -> Result<Vec<Row>, Infallible> {
        Ok(self.trash.get(&entry).into_iter().flat_map(BTreeMap::values).cloned().collect())
    }

    fn trashed_row(&self, entry: LogIndex, key: &RowKey) -> Result<Option<Row>, Infallible> {
        Ok(self.trash.get(&entry).and_then(|rows| rows.get(key)).cloned())
    }

    fn trashed_versions(&self, entry: LogIndex, id: &ResourceId) -> Result<Vec<Row>, Infallible> {
        let mut rows = self.trash(entry)?;
        rows.retain(|row| matches!(row, Row::SecretVersion(other, ..) if other == id));
        Ok(rows)
    }
}
