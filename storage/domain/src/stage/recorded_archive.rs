//! Adds what a preparation reads from the archive to its read set.

use std::collections::BTreeSet;

use crate::journal::{Archive, Delta, Excerpt, Summary};
use crate::model::effect::{Row, RowKey};
use crate::model::records::{Sealed, Version};
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::LogIndex;

/// The records of earlier entries are not noted, because no preparation follows an entry that changes them.
pub(super) struct RecordedArchive<'a, A> {
    pub(super) archive: &'a A,
    pub(super) recording: State,
}

impl<A: Archive> Archive for RecordedArchive<'_, A> {
    type Error = A::Error;

    fn value(&self, id: &ResourceId, version: Version) -> Result<Option<Sealed>, A::Error> {
        self.recording.note_key(|| RowKey::SecretValue(id.clone(), version));
        self.archive.value(id, version)
    }

    fn changes_after(
        &self,
        entry: LogIndex,
        is_wanted: &dyn Fn(&Summary) -> bool,
        keys: &BTreeSet<RowKey>,
    ) -> Result<Vec<Excerpt>, A::Error> {
        for key in keys {
            self.recording.note_key(|| key.clone());
        }
        self.archive.changes_after(entry, is_wanted, keys)
    }

    fn summary(&self, entry: LogIndex) -> Result<Option<Summary>, A::Error> {
        self.archive.summary(entry)
    }

    fn delta(&self, entry: LogIndex) -> Result<Delta, A::Error> {
        self.archive.delta(entry)
    }

    fn trash(&self, entry: LogIndex) -> Result<Vec<Row>, A::Error> {
        self.archive.trash(entry)
    }

    fn trashed_row(&self, entry: LogIndex, key: &RowKey) -> Result<Option<Row>, A::Error> {
        self.archive.trashed_row(entry, key)
    }

    fn trashed_versions(&self, entry: LogIndex, id: &ResourceId) -> Result<Vec<Row>, A::Error> {
        self.archive.trashed_versions(entry, id)
    }
}
