//! Decodes new entries once for all watchers, and wakes those that may be concerned.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use conclave_api_core::page_cache::PageCache;
use conclave_api_core::request::budget::off_runtime;
use conclave_api_core::services::Services;
use conclave_api_core::timeline;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;
use conclave_storage::View;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::batch::{Batch, Recent};
use super::topic::{self, Topic};
use super::wire::timeline_id;

const READ_INTERVAL: Duration = Duration::from_millis(20);
/// A watcher that is further behind reads from disk.
const BATCH_LIFETIME: Duration = Duration::from_millis(500);
/// A batch ends after the entry with which it has this many events.
const BATCH_EVENTS: usize = 8_192;

/// What the event streams of a node share.
pub(crate) struct Hub {
    cluster_id: String,
    reader: Mutex<Weak<Reader>>,
}

impl Hub {
    pub(crate) fn new(cluster_id: String) -> Self {
        Self { cluster_id, reader: Mutex::default() }
    }

    /// The first part of the cursors that are valid in a view.
    pub(crate) fn timeline(&self, view: &View<'_>) -> String {
        timeline_id(&timeline::id(&self.cluster_id, view.state))
    }

    /// See [`timeline::common_index`].
    pub(crate) fn common_index(&self, services: &Services, earlier: &str) -> Option<u64> {
        timeline::common_index(&self.cluster_id, &services.proposer.forks(), earlier)
    }

    /// Waits for an entry after `after` that may have changed one of the variables, or access to it.
    pub(crate) async fn wait_for_variables(
        &self,
        services: &Arc<Services>,
        variables: Vec<&ResourceId>,
        after: LogIndex,
        deadline: Instant,
    ) {
        tokio::task::yield_now().await;
        self.reader(services).wait(after, &topic::of_variables(&variables), deadline).await;
    }

    /// The reader runs only while somebody holds it.
    pub(super) fn reader(&self, services: &Arc<Services>) -> Arc<Reader> {
        let mut running = self.reader.lock().unwrap_or_else(PoisonError::into_inner);
        running.upgrade().unwrap_or_else(|| {
            let through = services.state.read(|view| view.applied);
            let shared = Mutex::new(Shared { through, ..Shared::default() });
            let reader = Arc::new(Reader { shared, cache: services.page_cache.clone() });
            *running = Arc::downgrade(&reader);
            tokio::spawn(run(Arc::downgrade(&reader), Arc::clone(services)));
            reader
        })
    }
}

async fn run(reader: Weak<Reader>, services: Arc<Services>) {
    loop {
        sleep(READ_INTERVAL).await;
        services.metrics.set_event_streams(reader.strong_count());
        let Some(reader) = reader.upgrade() else { return };
        let (synced_at, applied) = (services.synced_at(), services.state.applied_index());
        // An edge has no history, and its index goes back when its cluster is restored.
        if applied != reader.through().0 && services.is_edge() {
            let mut shared = reader.lock();
            shared.wake(None);
            shared.through = LogIndex(applied);
        } else if applied > reader.through().0 {
            off_runtime(|| services.state.read(|view| reader.read(view)));
        }
        let mut shared = reader.lock();
        if shared.through.0 >= applied {
            shared.synced_at = synced_at;
        }
        shared.batches.retain(|cached| cached.read_at.elapsed() < BATCH_LIFETIME);
        if services.ends_waits() {
            // The entries of a fenced node must not reach the watchers of its next timeline.
            shared.batches.clear();
            shared.wake(None);
        }
    }
}

pub(super) struct Reader {
    shared: Mutex<Shared>,
    cache: PageCache,
}

#[derive(Default)]
struct Shared {
    through: LogIndex,
    /// The cluster had committed no later entry at this time.
    synced_at: Option<Instant>,
    batches: VecDeque<Cached>,
    last_waiter: u64,
    /// A waiter is sent the last position up to which nothing has concerned it.
    waiters: HashMap<u64, oneshot::Sender<LogIndex>>,
    subscriptions: BTreeSet<(Topic, u64)>,
}

struct Cached {
    read_at: Instant,
    batch: Arc<Batch>,
    /// `None` if the batch may concern everyone.
    topics: Option<HashSet<Topic>>,
}

impl Shared {
    /// Moves past the batches that have none of the topics. Without this, idle watchers that were woken together
    /// could keep each other too busy to catch up.
    fn skip_unrelated(&self, mut after: LogIndex, wanted: &[Topic]) -> LogIndex {
        let is_unrelated = |topics: &HashSet<Topic>| !wanted.iter().any(|one| topics.contains(one));
        for Cached { batch, topics, .. } in &self.batches {
            if (batch.after..batch.through).contains(&after)
                && topics.as_ref().is_some_and(is_unrelated)
            {
                after = batch.through;
            }
        }
        after
    }

    /// Wakes the waiters of some topics, or all of them.
    fn wake(&mut self, topics: Option<&HashSet<Topic>>) {
        let woken: Vec<u64> = match topics {
            Some(topics) => {
                let of_topic = |topic| self.subscriptions.range((topic, 0)..=(topic, u64::MAX));
                topics.iter().copied().flat_map(of_topic).map(|(_, waiter)| *waiter).collect()
            }
            None => self.waiters.keys().copied().collect(),
        };
        for waiter in woken {
            self.wake_one(waiter);
        }
    }

    fn wake_one(&mut self, waiter: u64) {
        if let Some(sender) = self.waiters.remove(&waiter) {
            // Fails if the client has just disconnected.
            let _ = sender.send(self.through);
        }
    }
}

impl Reader {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last entry that has been read.
    pub(super) fn through(&self) -> LogIndex {
        self.lock().through
    }

    /// A time at which the cluster had committed no entry after a position, if the reader knows one.
    pub(super) fn synced_at(&self, position: LogIndex) -> Option<Instant> {
        let shared = self.lock();
        shared.synced_at.filter(|_| shared.through <= position)
    }

    /// The decoded entries that follow a position.
    pub(super) fn recent(&self, after: LogIndex) -> Recent {
        let shared = self.lock();
        let mut batches = shared.batches.iter().map(|cached| &cached.batch);
        let batch = batches.rfind(|batch| (batch.after..batch.through).contains(&after)).cloned();
        Recent { batch, cache: self.cache.clone() }
    }

    fn read(&self, view: &View<'_>) {
        // After an error each watcher reads for itself, and reports what it finds.
        let batch = Batch::read(view, self.through(), BATCH_EVENTS, &self.cache).ok();
        // Otherwise the view can have grants of which the watchers have not been told yet.
        let complete = batch.as_ref().filter(|batch| batch.through == view.applied);
        let topics = complete.and_then(|batch| topic::of_batch(view.state, batch));
        let mut shared = self.lock();
        shared.wake(topics.as_ref());
        shared.through = batch.as_ref().map_or(view.applied, |batch| batch.through);
        shared.batches.extend(batch.map(|batch| Cached {
            read_at: Instant::now(),
            batch: Arc::new(batch),
            topics,
        }));
    }

    /// Waits for an entry that may concern the topics. Returns the position up to which there was none.
    pub(super) async fn wait(
        &self,
        mut after: LogIndex,
        topics: &[Topic],
        deadline: Instant,
    ) -> LogIndex {
        let (sender, mut receiver) = oneshot::channel();
        let waiter = {
            let mut shared = self.lock();
            after = shared.skip_unrelated(after, topics);
            if shared.through > after {
                return after;
            }
            shared.last_waiter += 1;
            let id = shared.last_waiter;
            shared.waiters.insert(id, sender);
            shared.subscriptions.extend(topics.iter().map(|topic| (*topic, id)));
            Waiter { reader: self, id, topics }
        };
        let woken = timeout_at(deadline, &mut receiver).await;
        drop(waiter);
        let quiet_through = woken.map_or_else(|_elapsed| receiver.try_recv().ok(), Result::ok);
        quiet_through.map_or(after, |index| index.max(after))
    }
}

/// Ends a wait when it is dropped.
struct Waiter<'a> {
    reader: &'a Reader,
    id: u64,
    topics: &'a [Topic],
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut shared = self.reader.lock();
        shared.wake_one(self.id);
        for topic in self.topics {
            shared.subscriptions.remove(&(*topic, self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_watcher_skips_only_consecutive_unrelated_batches() {
        let (unrelated, related) = (Some(HashSet::new()), Some(HashSet::from([Topic::ANY])));
        let batches = [
            (10, &unrelated),
            (20, &unrelated),
            (30, &related),
            (40, &None),
            (50, &unrelated),
            (70, &unrelated),
        ];
        let batches = batches.map(|(after, topics)| {
            let (after, through) = (LogIndex(after), LogIndex(after + 10));
            let batch = Arc::new(Batch { after, through, entries: Vec::new(), events: 0 });
            Cached { read_at: Instant::now(), batch, topics: topics.clone() }
        });
        let shared = Shared { batches: batches.into(), ..Shared::default() };
        for (from, to) in [(9, 9), (15, 30), (40, 40), (50, 60), (70, 80), (85, 85)] {
            assert_eq!(shared.skip_unrelated(LogIndex(from), &[Topic::ANY]), LogIndex(to));
        }
    }
}
