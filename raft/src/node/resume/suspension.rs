//! Notices when the machine was suspended. The monotonic clock, by which staleness is measured, may stand still then.
//!
//! A step of the wall clock looks the same. The time is therefore added only to the staleness, where too much is safe,
//! and never to a wait for a lease to expire.

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::host::{Host, Moment};

/// Smaller differences between the clocks come from reading them one after the other.
const GAP_MIN: Duration = Duration::from_secs(1);
/// A gap counts after this time, so that a step of the wall clock does not interrupt a member that has a leader.
const GRACE: Duration = Duration::from_secs(1);
/// Beyond this number, the oldest gap is added to the next one.
const GAPS_MAX: usize = 16;

/// The time that the machine's clocks have shown, but the monotonic one has not.
#[derive(Default)]
pub(crate) struct Suspensions(Mutex<Readings>);

#[derive(Default)]
struct Readings {
    last: Option<(Moment, Instant)>,
    /// When each was noticed, and its length.
    gaps: VecDeque<(Instant, Duration)>,
}

impl Suspensions {
    /// Reads the clocks, and compares them with the previous reading.
    pub(crate) fn check(&self, host: &dyn Host) -> io::Result<Moment> {
        let mut readings = self.lock();
        // With a reading on either side, a delay of this thread does not look like a gap.
        let (before, now, after) = (Instant::now(), host.now()?, Instant::now());
        if let Some((moment, read_at)) = readings.last.replace((now.clone(), before)) {
            let gap = now.since(&moment).unwrap_or_default().saturating_sub(after - read_at);
            if gap >= GAP_MIN {
                readings.gaps.push_back((after, gap));
            }
        }
        if readings.gaps.len() > GAPS_MAX
            && let Some((_, oldest)) = readings.gaps.pop_front()
        {
            readings.gaps[0].1 += oldest;
        }
        Ok(now)
    }

    /// The time since `start`, including the gaps.
    pub(crate) fn time_since(&self, start: Instant) -> Duration {
        self.time_with_grace(start, GRACE)
    }

    /// Like [`Self::time_since`], but includes a gap that was only just noticed.
    pub(super) fn longest_time_since(&self, start: Instant) -> Duration {
        self.time_with_grace(start, Duration::ZERO)
    }

    fn time_with_grace(&self, start: Instant, grace: Duration) -> Duration {
        let (readings, now) = (self.lock(), Instant::now());
        let counted = readings.gaps.iter().filter(|(at, _)| start <= *at && *at + grace <= now);
        counted.fold(now - start, |sum, (_, gap)| sum + *gap)
    }

    fn lock(&self) -> MutexGuard<'_, Readings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
