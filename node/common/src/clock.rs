//! The system clock, and how times are shown. Only this file asks the operating system for the time.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use conclave_domain::types::time::{Clock, Timestamp};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// The machine's wall clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the Clock that all others use")]
    fn now(&self) -> Timestamp {
        let millis =
            SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO).as_millis();
        Timestamp(i64::try_from(millis).unwrap_or(i64::MAX))
    }
}

/// A reading of the monotonic clock, for measuring how long something took.
#[expect(clippy::disallowed_methods, reason = "measures durations only")]
pub fn monotonic() -> Instant {
    Instant::now()
}

/// A time in RFC 3339 format.
pub fn format_time(at: Timestamp) -> String {
    let instant = OffsetDateTime::from_unix_timestamp(at.seconds());
    instant.ok().and_then(|instant| instant.format(&Rfc3339).ok()).unwrap_or_default()
}
