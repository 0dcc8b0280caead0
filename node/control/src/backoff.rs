//! Pauses between attempts that double up to a maximum, without ever giving up.

use std::time::Duration;

use tokio::time::Instant;

/// The failures of one piece of work since its last success.
#[derive(Debug, Clone)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    /// When it last failed, and the pause after that.
    last: Option<(Instant, Duration)>,
}

impl Default for Backoff {
    /// From a second to a minute.
    fn default() -> Self {
        Self::new(Duration::from_secs(1), Duration::from_mins(1))
    }
}

impl Backoff {
    /// The first and the longest pause.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, last: None }
    }

    /// Records a failure, and returns the pause before the next attempt.
    pub fn fail(&mut self) -> Duration {
        let pause = self.last.map_or(self.first, |(_, pause)| pause * 2).min(self.longest);
        self.last = Some((Instant::now(), pause));
        pause
    }

    /// Records a success.
    pub fn reset(&mut self) {
        self.last = None;
    }

    /// Whether the last attempt has failed.
    pub const fn has_failed(&self) -> bool {
        self.last.is_some()
    }

    /// Whether the pause is over.
    pub fn is_due(&self) -> bool {
        self.last.is_none_or(|(at, pause)| at.elapsed() >= pause)
    }

    /// Whether an attempt may be made for a request, which waits for the first pause at most.
    pub fn is_due_for_request(&self) -> bool {
        self.last.is_none_or(|(at, _)| at.elapsed() >= self.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_double_up_to_a_minute_but_requests_wait_one_second() {
        let mut backoff = Backoff::default();
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60, 60, 60] {
            assert!(backoff.is_due());
            assert_eq!(backoff.fail().as_secs(), seconds);
            for waited in 0..seconds {
                assert!(!backoff.is_due());
                assert_eq!(backoff.is_due_for_request(), waited > 0);
                tokio::time::advance(Duration::from_secs(1)).await;
            }
        }
    }
}
