//! The pauses between attempts: 1, 2, 4 seconds and so on, up to a minute, without ever giving up.

use std::time::Duration;

use tokio::time::Instant;

const PAUSE_FIRST: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct Backoff {
    failed_at: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    pub(super) fn fail(&mut self) {
        self.failed_at = Some(Instant::now());
        self.pause = (self.pause * 2).clamp(PAUSE_FIRST, PAUSE_MAX);
    }

    pub(super) const fn has_failed(&self) -> bool {
        self.failed_at.is_some()
    }

    pub(super) fn is_due(&self) -> bool {
        self.has_waited(self.pause)
    }

    /// Whether an attempt may be made for a request, which cannot wait for a long pause to end.
    pub(super) fn is_due_for_request(&self) -> bool {
        self.has_waited(PAUSE_FIRST)
    }

    fn has_waited(&self, pause: Duration) -> bool {
        self.failed_at.is_none_or(|at| at.elapsed() >= pause)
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
            backoff.fail();
            for waited in 0..seconds {
                assert!(!backoff.is_due());
                assert_eq!(backoff.is_due_for_request(), waited > 0);
                tokio::time::advance(PAUSE_FIRST).await;
            }
        }
    }
}
