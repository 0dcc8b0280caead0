//! Keeps the large entries that were decoded last, so that watchers that have fallen behind share them.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_api_core::timeline;
use conclave_domain::site_types::Promotion;
use conclave_domain::time::LogIndex;
use conclave_storage::View;
use tokio::time::Instant;

use super::entry::Entry;

/// A smaller entry is decoded again when it is needed.
const EVENTS_MIN: usize = 256;
/// Most events in all entries, unless there is only one.
const EVENTS_MAX: usize = 250_000;
/// How long an entry is kept after its last use.
const LIFETIME: Duration = Duration::from_secs(30);

/// The entry that was used last is at the back.
#[derive(Default)]
pub(super) struct LargeEntries(Mutex<VecDeque<Kept>>);

struct Kept {
    entry: Arc<Entry>,
    /// Another timeline can have a different entry at the same index.
    promotion: Option<Promotion>,
    used_at: Instant,
}

impl LargeEntries {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The first kept entry of the view after a position.
    pub(super) fn next(&self, view: &View<'_>, after: LogIndex) -> Option<Arc<Entry>> {
        let (promotion, all) = (timeline::promotion(view.state), self.lock());
        let entries = all.iter().filter(|kept| kept.promotion == promotion).map(|kept| &kept.entry);
        entries
            .filter(|entry| after.0 < entry.history.index && entry.history.index <= view.applied.0)
            .min_by_key(|entry| entry.history.index)
            .cloned()
    }

    /// Records the use of an entry.
    pub(super) fn keep(&self, view: &View<'_>, entry: &Arc<Entry>) {
        if entry.history.events.len() < EVENTS_MIN {
            return;
        }
        let (promotion, mut all) = (timeline::promotion(view.state), self.lock());
        all.retain(|kept| kept.entry.history.index != entry.history.index);
        all.push_back(Kept { entry: Arc::clone(entry), promotion, used_at: Instant::now() });
        while all.len() > 1
            && all.iter().map(|kept| kept.entry.history.events.len()).sum::<usize>() > EVENTS_MAX
        {
            all.pop_front();
        }
    }

    pub(super) fn remove_unused(&self) {
        self.lock().retain(|kept| kept.used_at.elapsed() < LIFETIME);
    }
}
