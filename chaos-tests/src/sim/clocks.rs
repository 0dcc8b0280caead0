//! The true time of a simulation, and the wall clocks that the jobs of its machines read.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conclave_domain::types::time::Timestamp;
use tokio::time::Instant;

const START: Timestamp = Timestamp(1_800_000_000_000);

/// The time that a correct clock shows.
pub(super) struct TrueTime {
    started: Instant,
    /// How much faster it runs than Raft's timers.
    pub(super) speed: u32,
    skipped_ms: AtomicI64,
}

impl TrueTime {
    pub(super) fn new(speed: u32) -> Arc<Self> {
        Arc::new(Self { started: Instant::now(), speed, skipped_ms: AtomicI64::new(0) })
    }

    pub(super) fn now(&self) -> Timestamp {
        let skipped = self.skipped_ms.load(Ordering::Relaxed);
        Timestamp(START.0 + skipped).after(self.started.elapsed() * self.speed)
    }

    /// Lets time pass at once. All machines must be off.
    pub(super) fn skip(&self, ms: i64) {
        self.skipped_ms.fetch_add(ms, Ordering::Relaxed);
    }
}

/// The error of a clock: its offset at a time, and how many milliseconds it gains in each second from then on.
#[derive(Debug, Clone, Copy, Default)]
struct ClockError {
    since: Timestamp,
    offset_ms: i64,
    drift: i64,
}

/// The wall clock of one machine.
pub(super) struct WallClock {
    pub(super) true_time: Arc<TrueTime>,
    error: Mutex<ClockError>,
}

impl WallClock {
    pub(super) fn new(true_time: &Arc<TrueTime>) -> Arc<Self> {
        Arc::new(Self { true_time: true_time.clone(), error: Mutex::default() })
    }

    pub(super) fn now(&self) -> Timestamp {
        let ClockError { since, offset_ms, drift } =
            *self.error.lock().unwrap_or_else(PoisonError::into_inner);
        let now = self.true_time.now();
        Timestamp(now.0 + offset_ms + (now.0 - since.0) / 1000 * drift)
    }

    /// With two zeros, the clock is right again.
    pub(super) fn set(&self, offset_ms: i64, drift: i64) {
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) =
            ClockError { since: self.true_time.now(), offset_ms, drift };
    }

    pub(super) fn since(&self, start: Instant) -> Duration {
        start.elapsed() * self.true_time.speed
    }
}
