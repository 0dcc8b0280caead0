//! Limits how fast the time by which data is deleted can advance.

use std::sync::Arc;
use std::time::Duration;

use conclave_domain::model::retention_time::{Cutoff, RetentionTime};
use conclave_domain::types::time::{LogIndex, Timestamp};

/// The retention time advances at most this many times as fast as the uptime.
const SPEED_MAX: u32 = 2;
/// Allows for delays, and for small differences between clocks.
const BACKDATING_MAX: Duration = Duration::from_mins(1);

/// How the stored retention time advances; see [`conclave_domain::model::retention_time::Cause`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advance {
    /// As far as the uptime allows.
    ByUptime,
    /// To the time of the clocks, and data ages by as much.
    AfterDowntime,
    /// To the time of the clocks, and data keeps its age.
    AfterCorrection,
}

/// The retention time at one moment. Whatever deletes by age needs one.
#[derive(Debug, Clone)]
pub struct Retention {
    /// The time.
    pub now: Timestamp,
    /// The time that a majority has reached.
    pub(super) clocks: Timestamp,
    pub(super) row: Option<Arc<RetentionTime>>,
}

impl Retention {
    /// A retention time at which all data is dated by its own timestamps.
    pub fn without_marks(now: Timestamp) -> Self {
        Self { now, clocks: now, row: None }
    }

    /// Selects the data that is older than `period`.
    pub fn cutoff(&self, period: Duration) -> Cutoff {
        Cutoff::new(self.row.as_deref(), self.now, self.clocks, period)
    }

    /// The time that had been reached before a log entry, if this timestamp of it is earlier.
    pub fn time_of_backdated(&self, entry: LogIndex, timestamp: Timestamp) -> Option<Timestamp> {
        let reached = self.row.as_ref()?.mark_before(entry)?;
        (reached.since(timestamp) > BACKDATING_MAX).then_some(reached)
    }
}

/// A retention time, and since when this process has known it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Basis {
    /// The time in the state, if there is one.
    stored: Option<Timestamp>,
    /// Otherwise, this follows the times that a majority confirms.
    time: Timestamp,
    uptime: Duration,
}

impl Basis {
    /// Keeps `known` unless the state has changed. Without a stored time, it advances here instead, because unused
    /// uptime would add up to a jump. It also follows the clocks backward, because a time that is ahead limits nothing.
    pub(super) fn update(
        known: Option<Self>,
        stored: Option<Timestamp>,
        confirmed: Option<Timestamp>,
        uptime: Duration,
    ) -> Option<Self> {
        let new = || Some(Self { stored, time: stored.or(confirmed)?, uptime });
        let advance = |known: Self| match confirmed.filter(|_| stored.is_none()) {
            Some(time) => Self { stored, time: time.min(known.limit(uptime)), uptime },
            None => known,
        };
        known.filter(|known| known.stored == stored).map(advance).or_else(new)
    }

    pub(super) fn unstored(self) -> Option<Timestamp> {
        self.stored.is_none().then_some(self.time)
    }

    /// The latest retention time that the uptime allows.
    pub(super) fn limit(self, uptime: Duration) -> Timestamp {
        self.time.after(uptime.saturating_sub(self.uptime) * SPEED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_advances_at_twice_the_uptime_since_the_stored_time_was_first_seen() {
        let (ms, stored) = (Duration::from_millis, Some(Timestamp(1000)));
        let basis = Basis::update(None, stored, Some(Timestamp(9000)), ms(50));
        let basis = Basis::update(basis, stored, Some(Timestamp(9000)), ms(60));
        assert_eq!(basis.unwrap().limit(ms(70)), Timestamp(1040));
        let basis = Basis::update(basis, Some(Timestamp(1040)), None, ms(75));
        assert_eq!(basis.unwrap().limit(ms(80)), Timestamp(1050));
    }

    #[test]
    fn without_a_stored_time_the_first_confirmed_one_is_the_basis() {
        let ms = Duration::from_millis;
        assert!(Basis::update(None, None, None, ms(0)).is_none());
        let basis = Basis::update(None, None, Some(Timestamp(1000)), ms(0));
        let basis = Basis::update(basis, None, Some(Timestamp(9000)), ms(10));
        assert_eq!(basis.unwrap().limit(ms(10)), Timestamp(1020));
        let basis = Basis::update(basis, None, Some(Timestamp(1510)), ms(500));
        assert_eq!(basis.unwrap().limit(ms(500)), Timestamp(1510));
        let basis = Basis::update(basis, None, Some(Timestamp(100)), ms(510));
        let basis = Basis::update(basis, None, Some(Timestamp(1510)), ms(520));
        assert_eq!(basis.unwrap().limit(ms(520)), Timestamp(120));
    }
}
