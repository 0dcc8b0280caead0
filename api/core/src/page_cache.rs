//! Keeps what one request has decoded from a large log entry, so that the next page, or the next watcher, need not
//! decode it again.
//!
//! The cache knows nothing about permissions or retention. Check both before each use of a value.
//!
//! The delta and the events of an entry are each stored as one value, so a page cannot decode only its own part.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use conclave_domain::model::site::Promotion;
use conclave_domain::state::State;
use tokio::time::{Instant, sleep_until};

use crate::blocking::off_runtime;
use crate::timeline;

/// A smaller value is computed again when it is needed.
const RECORDS_MIN: usize = 256;
/// Most memory for all values, unless there is only one.
const BYTES_MAX: usize = 256 << 20;
/// How long a value is kept after its last use.
const LIFETIME: Duration = Duration::from_secs(30);

/// A value that follows from past log entries, and therefore never changes.
pub trait Cacheable: Any + Send + Sync {
    /// The number of events or rows in it.
    fn records(&self) -> usize;

    /// An estimate of the memory that it occupies.
    fn bytes(&self) -> usize;

    /// Whether it answers the same question as an earlier value, which is therefore no longer needed.
    fn replaces(&self, earlier: &Self) -> bool;
}

/// The values that were used last. Clones share them.
#[derive(Clone, Default)]
pub struct PageCache(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    /// The value that was used last is at the back.
    slots: VecDeque<Slot>,
    additions: u64,
}

struct Slot {
    value: Arc<dyn Any + Send + Sync>,
    bytes: usize,
    /// Another timeline can have a different entry at the same index.
    promotion: Option<Promotion>,
    expires_at: Instant,
}

impl PageCache {
    /// The values of one type in the timeline of a state, starting with the one that was used last.
    pub fn values<T: Cacheable>(&self, state: &State) -> Vec<Arc<T>> {
        let (promotion, contents) = (timeline::promotion(state), lock(&self.0));
        let slots = contents.slots.iter().rev().filter(|slot| slot.promotion == promotion);
        slots.filter_map(|slot| Arc::clone(&slot.value).downcast().ok()).collect()
    }

    /// The first of [`Self::values`] that is wanted.
    pub fn find<T: Cacheable>(
        &self,
        state: &State,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Option<Arc<T>> {
        self.values(state).into_iter().find(|value| is_wanted(value))
    }

    /// As [`Self::find`], but computes a missing value. That is not kept.
    ///
    /// # Errors
    /// The error of `compute`.
    pub fn find_or_compute<T: Cacheable, E>(
        &self,
        state: &State,
        is_wanted: impl Fn(&T) -> bool,
        compute: impl FnOnce() -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        self.find(state, is_wanted).map_or_else(|| compute().map(Arc::new), Ok)
    }

    /// Adds a value that is likely to be needed again, or records another use of it.
    pub fn keep<T: Cacheable>(&self, state: &State, value: &Arc<T>) {
        if value.records() < RECORDS_MIN {
            return;
        }
        let shared = Arc::<T>::clone(value) as Arc<dyn Any + Send + Sync>;
        let is_same = |slot: &&Slot| Arc::ptr_eq(&slot.value, &shared);
        let known_bytes = lock(&self.0).slots.iter().find(is_same).map(|slot| slot.bytes);
        let bytes = known_bytes.unwrap_or_else(|| value.bytes());

        let mut contents = lock(&self.0);
        contents.additions += u64::from(known_bytes.is_none());
        let slots = &mut contents.slots;
        if slots.is_empty() {
            tokio::spawn(remove_unused(Arc::downgrade(&self.0)));
        }
        let is_replaced =
            |slot: &Slot| slot.value.downcast_ref().is_some_and(|old| value.replaces(old));
        let replaced = slots.iter().position(is_replaced);
        let mut removed = Vec::from_iter(replaced.and_then(|position| slots.remove(position)));
        let mut total = bytes + slots.iter().map(|slot| slot.bytes).sum::<usize>();
        while total > BYTES_MAX
            && let Some(oldest) = slots.pop_front()
        {
            total -= oldest.bytes;
            removed.push(oldest);
        }
        let (promotion, expires_at) = (timeline::promotion(state), Instant::now() + LIFETIME);
        slots.push_back(Slot { value: shared, bytes, promotion, expires_at });
        // Freeing a large value takes long, so the lock is released first.
        drop(contents);
    }

    /// How many values have been added so far.
    pub fn additions(&self) -> u64 {
        lock(&self.0).additions
    }
}

fn lock(contents: &Mutex<Contents>) -> MutexGuard<'_, Contents> {
    contents.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs until the cache is empty.
async fn remove_unused(cache: Weak<Mutex<Contents>>) {
    while let Some(next) = cache.upgrade().and_then(|cache| off_runtime(|| remove_expired(&cache)))
    {
        sleep_until(next).await;
    }
}

/// Returns the next expiry.
fn remove_expired(contents: &Mutex<Contents>) -> Option<Instant> {
    let mut contents = lock(contents);
    let count = contents.slots.partition_point(|slot| slot.expires_at <= Instant::now());
    let _expired: Vec<Slot> = contents.slots.drain(..count).collect();
    let next = contents.slots.front().map(|slot| slot.expires_at);
    drop(contents);
    next
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    impl Cacheable for usize {
        fn records(&self) -> usize {
            *self
        }

        fn bytes(&self) -> usize {
            *self
        }

        fn replaces(&self, earlier: &Self) -> bool {
            self == earlier
        }
    }

    fn sizes(cache: &PageCache) -> Vec<usize> {
        cache.values::<usize>(&State::default()).iter().map(|value| **value).collect()
    }

    #[tokio::test]
    async fn least_recently_used_values_make_room() {
        let (cache, state) = (PageCache::default(), State::default());
        let half = Arc::new(BYTES_MAX / 2);
        for value in [&half, &Arc::new(1000), &Arc::new(RECORDS_MIN - 1), &Arc::new(1000), &half] {
            cache.keep(&state, value);
        }
        assert_eq!((sizes(&cache), cache.additions()), (vec![*half, 1000], 3));
        cache.keep(&state, &Arc::new(*half - 1));
        assert_eq!(sizes(&cache), [*half - 1, *half]);
        cache.keep(&state, &Arc::new(BYTES_MAX + 1));
        assert_eq!(sizes(&cache), [BYTES_MAX + 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn unused_values_are_freed_without_another_request() {
        let (cache, state) = (PageCache::default(), State::default());
        for _ in 0..2 {
            let used = Arc::new(1000);
            cache.keep(&state, &used);
            cache.keep(&state, &Arc::new(2000));
            sleep(LIFETIME * 2 / 3).await;
            cache.keep(&state, &used);
            sleep(LIFETIME * 2 / 3).await;
            assert_eq!(sizes(&cache), [1000]);
            sleep(LIFETIME).await;
            assert_eq!((sizes(&cache).len(), Arc::strong_count(&used)), (0, 1));
        }
    }
}
