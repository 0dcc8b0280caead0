//! Notices when the machine was suspended. The monotonic clock, by which staleness is measured, may stand still then.

use std::time::Duration;

use tokio::time::Instant;

use super::host::Moment;
use crate::staleness::Staleness;

/// Smaller differences between the clocks come from reading them one after the other.
const GAP_MIN: Duration = Duration::from_secs(1);

/// Compares the machine's clocks with the monotonic one.
#[derive(Default)]
pub(super) struct SuspensionCheck {
    /// The last reading, and the gap that preceded it.
    last: Option<(Moment, Instant, Duration)>,
}

impl SuspensionCheck {
    /// A gap counts at the next call, so that a step of the wall clock does not interrupt a follower that has a leader.
    pub(super) fn update(&mut self, now: &Moment, staleness: &Staleness) {
        let mut gap = Duration::ZERO;
        if let Some((moment, read_at, earlier_gap)) = &self.last {
            if *earlier_gap >= GAP_MIN {
                staleness.record_suspension(*read_at, *earlier_gap);
            }
            gap = now.since(moment).unwrap_or_default().saturating_sub(read_at.elapsed());
        }
        self.last = Some((now.clone(), Instant::now(), gap));
    }

    /// The time that the staleness does not include yet.
    pub(super) fn uncounted(&self) -> Duration {
        self.last.as_ref().map_or(Duration::ZERO, |(_, _, gap)| *gap)
    }
}
