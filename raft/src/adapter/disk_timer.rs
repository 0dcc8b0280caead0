//! Measures the writes and syncs of the log, so that a slow or hanging disk can be named.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The median is taken of the newest syncs, so that a single stall is not a slow disk.
const SYNCS_KEPT: usize = 9;
const SYNCS_MIN: usize = 5;
const SYNC_VALID_FOR: Duration = Duration::from_mins(5);

/// How fast the disk of a member's log is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskLatency {
    /// The median duration of the recent syncs; `None` if there were too few.
    pub sync: Option<Duration>,
    /// How long the oldest unfinished write or sync has taken.
    pub stalled_for: Duration,
}

#[derive(Default)]
pub(crate) struct DiskTimer(Mutex<Times>);

#[derive(Default)]
struct Times {
    write_began: Option<Instant>,
    sync_began: Option<Instant>,
    /// When each began, and how long it took.
    syncs: VecDeque<(Instant, Duration)>,
}

impl DiskTimer {
    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn time_write<T>(&self, write: impl FnOnce() -> T) -> T {
        self.times().write_began = Some(Instant::now());
        let result = write();
        self.times().write_began = None;
        result
    }

    pub(super) fn begin_sync(&self) {
        self.times().sync_began = Some(Instant::now());
    }

    pub(super) fn end_sync(&self) {
        let mut times = self.times();
        let Some(began) = times.sync_began.take() else { return };
        if times.syncs.len() == SYNCS_KEPT {
            times.syncs.pop_front();
        }
        times.syncs.push_back((began, began.elapsed()));
    }

    pub(crate) fn latency(&self) -> DiskLatency {
        let (times, now) = (self.times(), Instant::now());
        let recent = times.syncs.iter().filter(|(began, _)| now - *began < SYNC_VALID_FOR);
        let mut durations: Vec<_> = recent.map(|(_, duration)| *duration).collect();
        durations.sort_unstable();
        let oldest = times.write_began.into_iter().chain(times.sync_began).min();
        DiskLatency {
            sync: (durations.len() >= SYNCS_MIN).then(|| durations[durations.len() / 2]),
            stalled_for: oldest.map_or(Duration::ZERO, |began| now - began),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn single_stall_is_reported_while_it_lasts_and_does_not_make_the_disk_slow() {
        let timer = DiskTimer::default();
        for millis in [2, 2, 9000, 2, 2] {
            assert_eq!(timer.latency().sync, None);
            timer.begin_sync();
            tokio::time::advance(Duration::from_millis(millis)).await;
            assert_eq!(timer.latency().stalled_for, Duration::from_millis(millis));
            timer.end_sync();
        }
        let fast =
            DiskLatency { sync: Some(Duration::from_millis(2)), stalled_for: Duration::ZERO };
        assert_eq!(timer.latency(), fast);
    }
}
