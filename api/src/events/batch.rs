//! Reads runs of consecutive entries from the history.

use std::ops::ControlFlow;
use std::sync::Arc;

use conclave_api_core::page_cache::PageCache;
use conclave_api_core::timeline;
use conclave_domain::model::journal::Retention;
use conclave_domain::types::time::LogIndex;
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
    pub(super) entries: Vec<Arc<Entry>>,
    pub(super) events: usize,
}

impl Batch {
    /// Reads up to the end of the view, or through the entry with which `events_max` is reached.
    pub(super) fn read(
        view: &View<'_>,
        after: LogIndex,
        events_max: usize,
        cache: &PageCache,
    ) -> Result<Self, ScanError> {
        check_position(view, after)?;
        let mut batch = Self { after, through: after, entries: Vec::new(), events: 0 };
        let journal = view.journal();
        while batch.events < events_max {
            let kept = next_cached(view, batch.through, cache);
            let before = LogIndex(kept.as_ref().map_or(u64::MAX, |entry| entry.history.index));
            let read = journal.history_between(batch.through, before, |history| {
                batch.push(view, Arc::new(Entry::read(view, history)?), cache);
                let is_full = batch.events >= events_max;
                Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            });
            read.map_err(ScanError::Storage)?;
            match kept {
                _ if batch.events >= events_max => {}
                Some(entry) => batch.push(view, entry, cache),
                None => return Ok(Self { through: view.applied, ..batch }),
            }
        }
        Ok(batch)
    }

    fn push(&mut self, view: &View<'_>, entry: Arc<Entry>, cache: &PageCache) {
        cache.keep(view.state, &entry);
        self.through = LogIndex(entry.history.index);
        self.events += entry.history.events.len();
        self.entries.push(entry);
    }
}

/// The first entry of the view after a position that another watcher has decoded.
fn next_cached(view: &View<'_>, after: LogIndex, cache: &PageCache) -> Option<Arc<Entry>> {
    let entries = cache.values::<Entry>(view.state).into_iter();
    entries
        .filter(|entry| after.0 < entry.history.index && entry.history.index <= view.applied.0)
        .min_by_key(|entry| entry.history.index)
}

/// Entries that have already been decoded. By default there are none.
#[derive(Default)]
pub struct Recent {
    /// The batch that follows the watcher's position.
    pub(super) batch: Option<Arc<Batch>>,
    pub(super) cache: PageCache,
}
