//! The consensus engine's clock. The default heartbeats, timeouts and leases suit voters that are
//! milliseconds apart. If the round trips are longer, this clock runs slower, which stretches all
//! timings by the same factor and keeps their ratios.
//!
//! A process runs one member, so the clock is global.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use tokio::time::Instant;

/// Upper limit for round trips. Without it a network problem could delay elections for minutes.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

static RATE: RwLock<Option<ClockRate>> = RwLock::new(None);

/// The speed of the clock, and since when.
#[derive(Debug, Clone, Copy)]
struct ClockRate {
    /// Real time per engine time, in percent.
    percent: u32,
    /// Start of this speed, in real time.
    since: Instant,
    /// The same moment in engine time.
    engine_time: Instant,
}

impl ClockRate {
    fn to_engine_time(self, now: Instant) -> Instant {
        self.engine_time + now.saturating_duration_since(self.since) * 100 / self.percent
    }
}

fn rate() -> Option<ClockRate> {
    *RATE.read().unwrap_or_else(PoisonError::into_inner)
}

/// Resets the clock to real time, so that simulations are independent of each other.
#[cfg(feature = "simulation")]
pub(crate) fn reset() {
    *RATE.write().unwrap_or_else(PoisonError::into_inner) = None;
}

/// Converts a duration of engine time to real time.
pub(crate) fn to_real_time(engine: Duration) -> Duration {
    rate().map_or(engine, |rate| engine * rate.percent / 100)
}

/// Adjusts the clock so that the heartbeat interval is at least 1.5 times the longest round trip
/// between voters. Returns the new heartbeat interval if it has changed.
pub(crate) fn adjust_rate(round_trip: Duration, heartbeat: Duration) -> Option<Duration> {
    let percent = round_trip.min(ROUND_TRIP_MAX).as_micros() * 150 / heartbeat.as_micros().max(1);
    let percent = u32::try_from(percent).unwrap_or(u32::MAX).max(100);
    let mut rate = RATE.write().unwrap_or_else(PoisonError::into_inner);
    let current = rate.map_or(100, |rate| rate.percent);
    let is_about_the_same = percent.abs_diff(current) * 5 <= current;
    if percent == current || (is_about_the_same && percent != 100) {
        return None;
    }
    let now = Instant::now();
    let shown = rate.map_or(now, |rate| rate.to_engine_time(now));
    *rate = Some(ClockRate { percent, since: now, engine_time: shown });
    Some(heartbeat * percent / 100)
}

/// An instant in engine time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EngineInstant(Instant);

impl openraft::Instant for EngineInstant {
    fn now() -> Self {
        let now = Instant::now();
        Self(rate().map_or(now, |rate| rate.to_engine_time(now)))
    }

    fn checked_add(&self, time: Duration) -> Option<Self> {
        self.0.checked_add(time).map(Self)
    }

    fn checked_sub(&self, time: Duration) -> Option<Self> {
        self.0.checked_sub(time).map(Self)
    }
}

impl EngineInstant {
    /// Real time until then.
    pub(crate) fn time_until(self) -> Duration {
        let now = <Self as openraft::Instant>::now();
        to_real_time(self.0.saturating_duration_since(now.0))
    }
}

impl Add<Duration> for EngineInstant {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        Self(self.0 + time)
    }
}

impl AddAssign<Duration> for EngineInstant {
    fn add_assign(&mut self, time: Duration) {
        self.0 += time;
    }
}

impl Sub<Duration> for EngineInstant {
    type Output = Self;

    fn sub(self, time: Duration) -> Self {
        Self(self.0 - time)
    }
}

impl Sub for EngineInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0 - earlier.0
    }
}

impl SubAssign<Duration> for EngineInstant {
    fn sub_assign(&mut self, time: Duration) {
        self.0 -= time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slower_engine_clock_never_goes_back() {
        let start = Instant::now();
        let rate = ClockRate { percent: 250, since: start, engine_time: start };
        let later = start + Duration::from_secs(5);
        assert_eq!(rate.to_engine_time(later), start + Duration::from_secs(2));
        let again =
            ClockRate { percent: 100, since: later, engine_time: rate.to_engine_time(later) };
        assert_eq!(again.to_engine_time(later), rate.to_engine_time(later));
        assert_eq!(
            again.to_engine_time(later + Duration::from_secs(1)),
            start + Duration::from_secs(3)
        );
    }
}
