//! Reads the history, the journal and the trash at one log index.
#![expect(
    clippy::missing_errors_doc,
    reason = "every method fails if the database is unreadable or damaged"
)]

use std::collections::{BTreeSet, HashSet};
use std::ops::ControlFlow;

use conclave_domain::access::folder;
use conclave_domain::journal::{Archive, Delta, Excerpt, Summary};
use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::records::{Sealed, Version};
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::history::{HistoryEntry, decode_history, decode_history_head};
use crate::engine::EngineSnapshot;
use crate::error::StorageError;
use crate::keys::journal::{decode_delta, decode_summary, entry_key, split_key, trash_key};
use crate::keys::{self, Table};

/// Tells a scan whether to go on.
pub type Visited = Result<ControlFlow<()>, StorageError>;

/// The rows that describe the past, in one version of the state.
#[derive(Clone, Copy)]
pub struct Journal<'a>(pub(super) &'a dyn EngineSnapshot);

impl Journal<'_> {
    /// Visits the history after an entry, oldest first.
    pub fn history(
        &self,
        after: LogIndex,
        mut visit: impl FnMut(HistoryEntry) -> Visited,
    ) -> Result<(), StorageError> {
        let from = keys::history_key(after.0.saturating_add(1));
        self.0.scan(&from, &Table::History.bounds().1, &mut |key, value| {
            visit(decode_history(key, value)?)
        })
    }

    /// As [`Journal::history`], for the entries in `after < index < before`. It decodes no other entry.
    pub fn history_between(
        &self,
        after: LogIndex,
        before: LogIndex,
        mut visit: impl FnMut(HistoryEntry) -> Visited,
    ) -> Result<(), StorageError> {
        let [from, to] = [after.0.saturating_add(1), before.0].map(keys::history_key);
        if from >= to {
            return Ok(());
        }
        self.0.scan(&from, &to, &mut |key, value| visit(decode_history(key, value)?))
    }

    /// The index and the time of the first entry in the history after a position. It decodes no events.
    pub fn next_in_history(
        &self,
        after: LogIndex,
    ) -> Result<Option<(LogIndex, Timestamp)>, StorageError> {
        let (from, mut next) = (keys::history_key(after.0.saturating_add(1)), None);
        self.0.scan(&from, &Table::History.bounds().1, &mut |key, value| {
            let (index, at) = decode_history_head(key, value)?;
            next = Some((LogIndex(index), at));
            Ok(ControlFlow::Break(()))
        })?;
        Ok(next)
    }

    /// Visits the summaries of the entries in `after < index <= through`, newest first.
    pub fn summaries(
        &self,
        after: LogIndex,
        through: LogIndex,
        mut visit: impl FnMut(Summary) -> Visited,
    ) -> Result<(), StorageError> {
        let [from, to] = [through, after].map(|entry| entry_key(Table::Summary, entry));
        self.0.scan(&from, &to, &mut |_, value| visit(decode_summary(value)?))
    }

    /// Visits the summaries of the entries after `after` that have rows in the trash, newest first. It reads no others.
    pub fn summaries_with_trash(
        &self,
        after: LogIndex,
        mut visit: impl FnMut(Summary) -> Visited,
    ) -> Result<(), StorageError> {
        let mut through = LogIndex(u64::MAX);
        while through > after {
            let ([from, to], mut next) =
                ([through, after].map(|entry| entry_key(Table::Trash, entry)), None);
            self.0.scan(&from, &to, &mut |key, _| {
                next = Some(split_key(key)?.0);
                Ok(ControlFlow::Break(()))
            })?;
            let Some(entry) = next else { break };
            if self.summary(entry)?.map(&mut visit).transpose()?.is_some_and(|flow| flow.is_break())
            {
                break;
            }
            through = LogIndex(entry.0 - 1);
        }
        Ok(())
    }

    /// Visits the deltas of the entries in `after < index <= through`, newest first. With `access_to`, they have only
    /// the rows that can affect the access to that resource.
    pub fn deltas(
        &self,
        after: LogIndex,
        through: LogIndex,
        access_to: Option<&ResourceId>,
        mut visit: impl FnMut(LogIndex, Delta) -> Visited,
    ) -> Result<(), StorageError> {
        let ids = access_to.map(|id| {
            folder::inherited_from(id).map(String::from).chain([id.to_text()]).collect::<Vec<_>>()
        });
        let is_wanted = |key: &[u8]| {
            let (Some(ids), Some((table, rest))) = (&ids, key.split_first()) else { return true };
            *table == Table::Membership as u8
                || *table == Table::TemporaryMembership as u8
                || ids.iter().any(|id| rest.starts_with(id.as_bytes()))
        };
        let [from, to] = [through, after].map(|entry| entry_key(Table::Delta, entry));
        self.0.scan(&from, &to, &mut |key, value| {
            visit(split_key(key)?.0, decode_delta(value, is_wanted)?)
        })
    }

    /// Visits the trash, newest entry first. `after` is the last row that an earlier call visited.
    pub fn all_trash(
        &self,
        after: Option<&(LogIndex, RowKey)>,
        visit: impl FnMut(LogIndex, Row) -> Visited,
    ) -> Result<(), StorageError> {
        let (start, end) = Table::Trash.bounds();
        let from = after.map_or_else(
            || start.to_vec(),
            |(entry, key)| [trash_key(*entry, key), vec![0]].concat(),
        );
        self.scan_trash(&from, &end, visit)
    }

    /// The [`Row::SecretVersion`] rows in the trash of an entry whose variables are below a path.
    pub fn trashed_versions_below(
        &self,
        entry: LogIndex,
        path: &ResourceId,
    ) -> Result<Vec<Row>, StorageError> {
        self.versions_with_prefix(&keys::journal::trashed_secret_prefix(entry, path, b'/'))
    }

    fn versions_with_prefix(&self, prefix: &[u8]) -> Result<Vec<Row>, StorageError> {
        let mut rows = self.trash_with_prefix(prefix)?;
        rows.retain(|row| matches!(row, Row::SecretVersion(..)));
        Ok(rows)
    }

    fn scan_trash(
        &self,
        from: &[u8],
        to: &[u8],
        mut visit: impl FnMut(LogIndex, Row) -> Visited,
    ) -> Result<(), StorageError> {
        self.0.scan(from, to, &mut |key, value| {
            let (entry, key) = split_key(key)?;
            visit(entry, keys::decode_row(key, value)?)
        })
    }

    fn trash_with_prefix(&self, prefix: &[u8]) -> Result<Vec<Row>, StorageError> {
        let mut rows = Vec::new();
        self.scan_trash(prefix, &[prefix, &[u8::MAX]].concat(), |_, row| {
            rows.push(row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(rows)
    }
}

impl Archive for Journal<'_> {
    type Error = StorageError;

    fn value(&self, id: &ResourceId, version: Version) -> Result<Option<Sealed>, StorageError> {
        let row = self.0.get(&keys::secret_value_key(id, version))?;
        Ok(row.map(|row| keys::decode_secret_value(&row, version)).transpose()?.flatten())
    }

    fn summary(&self, entry: LogIndex) -> Result<Option<Summary>, StorageError> {
        self.0.get(&entry_key(Table::Summary, entry))?.as_deref().map(decode_summary).transpose()
    }

    fn changes_after(
        &self,
        entry: LogIndex,
        is_wanted: &dyn Fn(&Summary) -> bool,
        keys: &BTreeSet<RowKey>,
    ) -> Result<Vec<Excerpt>, StorageError> {
        let encoded = keys.iter().map(|key| {
            let mut bytes = Vec::new();
            keys::put_key(&mut bytes, key);
            bytes
        });
        let (encoded, mut entries) = (encoded.collect::<HashSet<_>>(), Vec::new());
        self.summaries(entry, LogIndex(u64::MAX), |summary| {
            if is_wanted(&summary)
                && let Some(value) = self.0.get(&entry_key(Table::Delta, summary.index))?
            {
                let delta = decode_delta(&value, |key| encoded.contains(key))?;
                entries.push((summary.index, summary.origin, delta.changes));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        entries.reverse();
        Ok(entries)
    }

    fn delta(&self, entry: LogIndex) -> Result<Delta, StorageError> {
        let value = self.0.get(&entry_key(Table::Delta, entry))?;
        Ok(value.map(|value| decode_delta(&value, |_| true)).transpose()?.unwrap_or_default())
    }

    fn trash(&self, entry: LogIndex) -> Result<Vec<Row>, StorageError> {
        self.trash_with_prefix(&entry_key(Table::Trash, entry))
    }

    fn trashed_row(&self, entry: LogIndex, key: &RowKey) -> Result<Option<Row>, StorageError> {
        let key = trash_key(entry, key);
        self.0.get(&key)?.map(|value| keys::decode_row(split_key(&key)?.1, &value)).transpose()
    }

    fn trashed_versions(&self, entry: LogIndex, id: &ResourceId) -> Result<Vec<Row>, StorageError> {
        self.versions_with_prefix(&keys::journal::trashed_secret_prefix(entry, id, 0))
    }
}
