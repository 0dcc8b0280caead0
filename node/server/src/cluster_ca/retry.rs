//! When the leader retries a failed renewal.

use std::fmt;

use conclave_domain::cluster_ca::RenewalStatus;
use conclave_domain::time::Timestamp;

use super::template::BACKDATE_MS;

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

/// The number of milliseconds by which the members' clocks are ahead of the leader's.
#[derive(Clone, Copy)]
pub(crate) struct ClockSkew(i64);

impl ClockSkew {
    /// Certificates become valid a day before they are issued. If the leader's clock is further off, other nodes would
    /// refuse them. Half of that day is left for the clocks of clients.
    pub(crate) fn excessive(ahead_ms: i64) -> Option<Self> {
        (ahead_ms.abs() > BACKDATE_MS / 2).then_some(Self(ahead_ms))
    }

    /// The status to record, unless it is recorded already. The retry is due by both clocks, because either may be
    /// the one that is corrected.
    pub(crate) fn status(self, current: &RenewalStatus, now: Timestamp) -> Option<RenewalStatus> {
        let reason = self.to_string();
        if matches!(current, RenewalStatus::Failed { reason: known, .. } if *known == reason) {
            return None;
        }
        let retry_at = Timestamp(now.0.saturating_add(self.0.min(0)));
        Some(RenewalStatus::Failed { reason, attempts: 1, retry_at })
    }
}

impl fmt::Display for ClockSkew {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "the leader's clock is {} minutes {} the clocks of the other members; correct it, or \
             transfer leadership to another node",
            (self.0.unsigned_abs() + 30_000) / 60_000,
            if self.0 < 0 { "ahead of" } else { "behind" },
        )
    }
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
    fn clock_skew_is_recorded_once_and_delays_nothing_after_it_is_corrected() {
        assert!(ClockSkew::excessive(DAY_MS / 2).is_none());
        for (ahead, expected) in [(21 * DAY_MS, 0), (-21 * DAY_MS, -21 * DAY_MS)] {
            let status =
                ClockSkew::excessive(ahead).unwrap().status(&RenewalStatus::Ready, NOW).unwrap();
            assert_eq!(delay(&status), expected);
            assert_eq!(ClockSkew(ahead - 3).status(&status, NOW), None);
        }
    }
}
