//! Parses the durations and times of the command line. Use these functions as clap's `value_parser`.

use std::time::Duration;

use conclave_common::clock::SystemClock;
use conclave_domain::types::duration::{parse as parse_iso, parse_go};
use conclave_domain::types::time::{Clock, Timestamp};
use time::format_description::well_known::{Iso8601, Rfc3339};
use time::{OffsetDateTime, PrimitiveDateTime};

/// Parses a duration such as `90s`, `1h30m`, `7d`, `2w` or `P7D`.
///
/// # Errors
/// When it is not a duration. A number without a unit is ambiguous, and is refused.
pub fn duration(text: &str) -> Result<Duration, String> {
    parse_iso(text)
        .or_else(|| with_units(text.trim()))
        .ok_or_else(|| "expected a duration with a unit, such as 30m, 12h, 7d or P7D".to_owned())
}

/// Parses a date, a timestamp, or a duration that is counted back from now. The default time zone is UTC.
///
/// # Errors
/// When it is none of these.
pub fn past_time(text: &str) -> Result<Timestamp, String> {
    let relative = || {
        let millis = i64::try_from(duration(text).ok()?.as_millis()).ok()?;
        Some(Timestamp(SystemClock.now().0.saturating_sub(millis).max(0)))
    };
    absolute(text.trim()).or_else(relative).ok_or_else(|| {
        "expected a duration (7d, P7D), a date (2026-11-22) or an RFC 3339 timestamp \
         (2026-11-22T05:00:00+02:00)"
            .to_owned()
    })
}

/// Parses a log index or a [`past_time`], and returns it as the API expects it.
pub(crate) fn moment(text: &str) -> Result<String, String> {
    if let Ok(index) = text.parse::<u64>() {
        return Ok(index.to_string());
    }
    let at = past_time(text).map_err(|expected| format!("{expected}, or a log index"))?;
    let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.0) * 1_000_000).ok();
    at.and_then(|at| at.format(&Rfc3339).ok()).ok_or_else(|| "the year is out of range".to_owned())
}

/// Go's units, which end at hours, after optional years, weeks and days.
fn with_units(text: &str) -> Option<Duration> {
    if !text.ends_with(char::is_alphabetic) {
        return None;
    }
    let Some(last) = text.rfind(['y', 'w', 'd']) else { return parse_go(text) };
    let (days, rest) = text.split_at(last + 1);
    // Only these letters are converted, so that minutes are never read as months.
    let days = days.replace('y', "Y").replace('w', "W").replace('d', "D");
    let rest = if rest.is_empty() { Duration::ZERO } else { parse_go(rest)? };
    parse_iso(&format!("P{days}"))?.checked_add(rest)
}

fn absolute(text: &str) -> Option<Timestamp> {
    let in_utc = |missing: &str| {
        let at = PrimitiveDateTime::parse(&format!("{text}{missing}"), &Iso8601::PARSING);
        at.ok().map(PrimitiveDateTime::assume_utc)
    };
    let at = OffsetDateTime::parse(text, &Rfc3339)
        .or_else(|_| OffsetDateTime::parse(text, &Iso8601::PARSING))
        .ok()
        .or_else(|| ["", ":00", "T00:00", "-01T00:00"].into_iter().find_map(in_utc))?;
    i64::try_from(at.unix_timestamp_nanos().div_euclid(1_000_000)).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit() {
        for (text, hours) in [("7d", 168), ("P7D", 168), ("1w", 168), ("1d12h", 36), ("120m", 2)] {
            assert_eq!(duration(text), Ok(Duration::from_hours(hours)), "{text}");
        }
        for text in ["", "7", "1d2", "-1d", "d", "1m1d", "yesterday", "99999999999999999d"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_are_in_utc_unless_they_have_an_offset() {
        for text in ["1970-02", "1970-02-01", "1970-02-01T00:00", "1970-02-01T02:00:00+02:00"] {
            assert_eq!(past_time(text), Ok(Timestamp(31 * 86_400_000)), "{text}");
        }
        assert!(past_time("7d").unwrap() < past_time("6d").unwrap());
        for text in ["", "7", "yesterday", "2026-02-30", "2026-11-22T25:00:00Z"] {
            assert!(past_time(text).is_err(), "{text}");
        }
    }
}
