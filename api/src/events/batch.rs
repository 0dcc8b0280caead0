//! Reads runs of consecutive entries from the history.

use std::ops::ControlFlow;
use std::sync::Arc;

use conclave_api_core::timeline;
use conclave_domain::journal_types::Retention;
use conclave_domain::time::LogIndex;
use conclave_storage::{StorageError, View};

use super::entry::Entry;

/// Why the entries after a position cannot be read.
#[derive(Debug)]
pub enum ScanError {
    /// The cluster has not reached the required feature level.
    NoJournal,
    /// Some of the entries are no longer retained.
    Compacted {
        /// The oldest valid position.
        oldest: LogIndex,
    },
    /// The position belongs to an earlier timeline.
    Diverged,
    /// The database is unreadable.
    Storage(StorageError),
}

pub(crate) fn oldest_position(retention: &Retention) -> LogIndex {
    retention.history_after.max(retention.deltas_after).max(retention.timeline_start)
}

/// Fails unless the view has every entry after a position.
pub(crate) fn check_position(view: &View<'_>, after: LogIndex) -> Result<(), ScanError> {
    let retention = view.state.retention().ok_or(ScanError::NoJournal)?;
    let oldest = oldest_position(retention);
    if after < retention.timeline_start || timeline::has_skipped(view.state, after) {
        Err(ScanError::Diverged)
    } else if after < oldest {
        Err(ScanError::Compacted { oldest })
    } else {
        Ok(())
    }
}

/// All entries with events in `after < index <= through`.
pub(super) struct Batch {
    pub(super) after: LogIndex,
    pub(super) through: LogIndex,
    pub(super) entries: Vec<Entry>,
    pub(super) events: usize,
}

impl Batch {
    /// Reads up to the end of the view, or through the entry with which `events_max` is reached.
    pub(super) fn read(
        view: &View<'_>,
        after: LogIndex,
        events_max: usize,
    ) -> Result<Self, ScanError> {
        check_position(view, after)?;
        let mut batch = Self { after, through: view.applied, entries: Vec::new(), events: 0 };
        let journal = view.journal();
        let read = journal.history(after, |history| {
            let index = LogIndex(history.index);
            let entry = Entry::read(journal, history)?;
            batch.events += entry.history.events.len();
            batch.entries.push(entry);
            if batch.events < events_max {
                return Ok(ControlFlow::Continue(()));
            }
            batch.through = index;
            Ok(ControlFlow::Break(()))
        });
        read.map(|()| batch).map_err(ScanError::Storage)
    }
}

/// Entries that have already been decoded. By default there are none.
#[derive(Default)]
pub struct Recent(pub(super) Option<Arc<Batch>>);
