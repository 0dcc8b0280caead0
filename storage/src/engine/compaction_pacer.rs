//! Spreads the work of compactions over time.
//!
//! Even at a low priority a busy compaction keeps a core from requests, for up to seconds. RocksDB's rate limiter
//! would slow flushes down as well, for which writes wait. So a compaction filter pauses instead, and keeps every row.

#![expect(clippy::disallowed_methods, reason = "RocksDB's threads are never simulated")]

use std::ffi::CStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rocksdb::compaction_filter::{CompactionFilter, Decision};
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};

/// A compaction works this long and then pauses, so that it takes a fifth of a core.
const WORK: Duration = Duration::from_micros(500);
const PAUSE: Duration = Duration::from_millis(2);
const NAME: &CStr = c"conclave.CompactionPacer";

/// Paces the compactions of one database. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct CompactionPacer {
    is_behind: Arc<AtomicBool>,
}

impl CompactionPacer {
    /// While compactions are behind, they make no pauses.
    pub(crate) fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }
}

impl CompactionFilterFactory for CompactionPacer {
    type Filter = PacedCompaction;

    fn create(&mut self, _: CompactionFilterContext) -> PacedCompaction {
        PacedCompaction { pacer: self.clone(), resumed: Instant::now() }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

/// One running compaction.
pub(crate) struct PacedCompaction {
    pacer: CompactionPacer,
    resumed: Instant,
}

impl PacedCompaction {
    fn must_pause(&self, now: Instant) -> bool {
        now.duration_since(self.resumed) >= WORK && !self.pacer.is_behind()
    }
}

impl CompactionFilter for PacedCompaction {
    fn filter(&mut self, _level: u32, _key: &[u8], _value: &[u8]) -> Decision {
        if self.must_pause(Instant::now()) {
            sleep(PAUSE);
            self.resumed = Instant::now();
        }
        Decision::Keep
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_pauses_after_its_share_of_work_unless_it_is_behind() {
        let (pacer, resumed) = (CompactionPacer::default(), Instant::now());
        let compaction = PacedCompaction { pacer: pacer.clone(), resumed };
        assert!(!compaction.must_pause(resumed + WORK / 2));
        assert!(compaction.must_pause(resumed + WORK));
        pacer.set_behind(true);
        assert!(!compaction.must_pause(resumed + WORK * 100));
    }
}
