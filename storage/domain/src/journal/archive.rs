//! The interface between the journal and the disk.

use std::collections::BTreeSet;

use super::delta::{Delta, Origin, RowChange, Summary};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::model::records::{Sealed, Version};
use crate::types::id::ResourceId;
use crate::types::time::LogIndex;

/// The rows that are on disk only, at the same log index as the state.
#[expect(clippy::missing_errors_doc, reason = "every method fails if the disk cannot be read")]
pub trait Archive {
    /// Why the disk cannot be read.
    type Error;

    /// The ciphertext of a live version of a secret.
    fn value(&self, id: &ResourceId, version: Version) -> Result<Option<Sealed>, Self::Error>;

    /// The summary of an entry; `None` if it changed no policy or has expired.
    fn summary(&self, entry: LogIndex) -> Result<Option<Summary>, Self::Error>;

    /// The entries after this one whose summaries are wanted, oldest first, with their changes of these rows.
    fn changes_after(
        &self,
        entry: LogIndex,
        is_wanted: &dyn Fn(&Summary) -> bool,
        keys: &BTreeSet<RowKey>,
    ) -> Result<Vec<Excerpt>, Self::Error>;

    /// The delta of an entry; empty if it has no summary.
    fn delta(&self, entry: LogIndex) -> Result<Delta, Self::Error>;

    /// All rows in the trash of an entry.
    fn trash(&self, entry: LogIndex) -> Result<Vec<Row>, Self::Error>;

    /// One row in the trash of an entry.
    fn trashed_row(&self, entry: LogIndex, key: &RowKey) -> Result<Option<Row>, Self::Error>;

    /// The [`Row::SecretVersion`] rows of one variable in the trash of an entry.
    fn trashed_versions(&self, entry: LogIndex, id: &ResourceId) -> Result<Vec<Row>, Self::Error>;
}

/// An entry with some of its changes.
pub type Excerpt = (LogIndex, Origin, Vec<RowChange>);

/// A change of the archive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    /// Stores a summary.
    Summary(Box<Summary>),
    /// Stores the delta of an entry.
    Delta(LogIndex, Delta),
    /// Changes the trash of an entry.
    Trash(LogIndex, Effect),
    /// Deletes the summaries and deltas up to and including an entry.
    ExpireDeltas(LogIndex),
    /// Deletes the trash up to and including an entry.
    ExpireTrash(LogIndex),
}

impl Write {
    /// Whether it only adds to the records of the entry that makes it.
    pub fn is_own(&self, entry: LogIndex) -> bool {
        match self {
            Self::Summary(summary) => summary.index == entry,
            Self::Delta(index, _) | Self::Trash(index, _) => *index == entry,
            Self::ExpireDeltas(_) | Self::ExpireTrash(_) => false,
        }
    }
}

/// What an accepted command does.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub(crate) events: Vec<Event>,
    pub(crate) effects: Vec<Effect>,
    pub(crate) writes: Vec<Write>,
}

/// The outer error stops the node; the inner one is the reply to the command.
pub(crate) type Decision<T, A> = Result<Result<T, Rejection>, <A as Archive>::Error>;
