//! Lets periodic tasks wake up together. Waking a thread costs an idle node far more than their checks do.

use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// A common start for periods. Tasks share their wake-ups if one period is a multiple of the other.
#[derive(Debug, Clone, Copy)]
pub struct Cadence(Instant);

impl Cadence {
    /// Starts all periods now.
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Sleeps until the next multiple of `period`, which may be less than one period away.
    pub fn next_round(self, period: Duration) -> Sleep {
        let now = Instant::now();
        let elapsed = (now - self.0).as_nanos().checked_rem(period.as_nanos()).unwrap_or(0);
        sleep_until(now + period - Duration::from_nanos(elapsed.try_into().unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rounds_start_at_multiples_of_the_period_and_missed_ones_are_skipped() {
        let cadence = Cadence::start();
        for (work_ms, start_ms) in [(0, 100), (0, 200), (30, 300), (250, 600)] {
            tokio::time::advance(Duration::from_millis(work_ms)).await;
            cadence.next_round(Duration::from_millis(100)).await;
            assert_eq!(cadence.0.elapsed().as_millis(), start_ms);
        }
    }
}
