//! When the leader retries a failed renewal.

use conclave_domain::model::cluster_ca::RenewalStatus;
use conclave_domain::types::time::Timestamp;

/// A failed renewal is tried again after a minute, then after twice that, up to about eight hours.
const BACKOFF_MS: i64 = 60_000;
const BACKOFF_DOUBLINGS_MAX: u32 = 9;

/// The status after another failure.
pub(crate) fn back_off(status: &RenewalStatus, reason: String, now: Timestamp) -> RenewalStatus {
    let attempts = match status {
        RenewalStatus::Failed { attempts, .. } => attempts.saturating_add(1),
        RenewalStatus::Ready | RenewalStatus::Issuing => 1,
    };
    let wait = BACKOFF_MS << (attempts - 1).min(BACKOFF_DOUBLINGS_MAX);
    RenewalStatus::Failed { reason, attempts, retry_at: Timestamp(now.0.saturating_add(wait)) }
}

/// A retry that is further away than any backoff was scheduled while the clocks were ahead.
pub(super) fn is_retry_due(retry_at: Timestamp, now: Timestamp) -> bool {
    now >= retry_at || retry_at.0 - now.0 > BACKOFF_MS << BACKOFF_DOUBLINGS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const NOW: Timestamp = Timestamp(100 * DAY_MS);

    fn delay(status: &RenewalStatus) -> i64 {
        let RenewalStatus::Failed { retry_at, .. } = status else { panic!("{status:?}") };
        retry_at.0 - NOW.0
    }

    #[test]
    fn delay_doubles_with_each_failure() {
        let first = back_off(&RenewalStatus::Ready, String::new(), NOW);
        assert_eq!(
            [delay(&first), delay(&back_off(&first, String::new(), NOW))],
            [60_000, 120_000]
        );
    }

    #[test]
    fn retry_that_was_scheduled_by_a_wrong_clock_is_due_at_once() {
        let is_due = |ms| is_retry_due(Timestamp(NOW.0 + ms), NOW);
        assert_eq!([0, 60_000, DAY_MS].map(is_due), [true, false, true]);
    }
}
