//! Durations as text: in ISO 8601 with whole numbers, for lifetimes and schedules, and as Go writes
//! them, for the API of the service mesh.

use std::time::Duration;

/// Parses durations such as `P1D`, `PT1H30M`, `P2W` and `P1M`. A year has 365 days and a month is a
/// twelfth of a year.
pub fn parse(text: &str) -> Option<Duration> {
    let rest = text.trim().strip_prefix('P')?;
    let (days, time) = rest.split_once('T').map_or((rest, None), |(days, time)| (days, Some(time)));
    if time == Some("") || (days.is_empty() && time.is_none()) {
        return None;
    }
    let days = sum_units(
        days,
        &[('Y', YEAR_SECONDS), ('M', YEAR_SECONDS / 12), ('W', 604_800), ('D', 86_400)],
    )?;
    let seconds = days
        .checked_add(sum_units(time.unwrap_or_default(), &[('H', 3_600), ('M', 60), ('S', 1)])?)?;
    Some(Duration::from_secs(seconds))
}

/// Seconds in a year.
const YEAR_SECONDS: u64 = 365 * 86_400;

/// Adds up numbers with units, each at most once and in this order.
fn sum_units(mut text: &str, units: &[(char, u64)]) -> Option<u64> {
    let mut total = 0_u64;
    for (unit, seconds) in units {
        if let Some((number, rest)) = text.split_once(*unit) {
            if number.is_empty() || !number.bytes().all(|byte| byte.is_ascii_digit()) {
                return None;
            }
            total = total.checked_add(number.parse::<u64>().ok()?.checked_mul(*seconds)?)?;
            text = rest;
        }
    }
    text.is_empty().then_some(total)
}

/// Parses durations of Go, such as `72h`, `1h30m`, `1.5s` and `500ms`. A bare number is nanoseconds.
pub fn parse_go(text: &str) -> Option<Duration> {
    let mut rest = text.trim();
    if let Ok(nanoseconds) = rest.parse() {
        return Some(Duration::from_nanos(nanoseconds));
    }
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let end = rest.find(|c: char| c != '.' && !c.is_ascii_digit())?;
        let (number, tail) = rest.split_at(end);
        let length = tail.find(|c: char| c == '.' || c.is_ascii_digit()).unwrap_or(tail.len());
        let (unit, next) = tail.split_at(length);
        let nanoseconds = GO_UNITS.iter().find(|(name, _)| *name == unit)?.1;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        if whole.is_empty() && fraction.is_empty() {
            return None;
        }
        let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
        let digits = &fraction[..fraction.len().min(9)];
        let scale = 10_u64.pow(u32::try_from(digits.len()).ok()?);
        let part: u64 = if digits.is_empty() { 0 } else { digits.parse().ok()? };
        let part = u128::from(part) * u128::from(nanoseconds) / u128::from(scale);
        let all = whole.checked_mul(nanoseconds)?.checked_add(u64::try_from(part).ok()?)?;
        total = total.checked_add(Duration::from_nanos(all))?;
        rest = next;
    }
    (!text.trim().is_empty()).then_some(total)
}

const GO_UNITS: [(&str, u64); 7] = [
    ("h", 3_600_000_000_000),
    ("m", 60_000_000_000),
    ("s", 1_000_000_000),
    ("ms", 1_000_000),
    ("us", 1_000),
    ("\u{b5}s", 1_000),
    ("ns", 1),
];

/// Writes a duration as Go does: `72h0m0s`, `1m30s`, `1.5s`, `500ms`.
pub fn format_go(duration: Duration) -> String {
    let seconds = duration.as_secs();
    if seconds == 0 {
        let nanoseconds = duration.subsec_nanos();
        return match nanoseconds {
            0 => "0s".to_owned(),
            _ if nanoseconds >= 1_000_000 => format!("{}ms", f64::from(nanoseconds) / 1e6),
            _ if nanoseconds >= 1_000 => format!("{}\u{b5}s", f64::from(nanoseconds) / 1e3),
            _ => format!("{nanoseconds}ns"),
        };
    }
    let (hours, minutes) = (seconds / 3600, seconds / 60 % 60);
    let mut fraction = format!(".{:09}", duration.subsec_nanos());
    fraction.truncate(fraction.trim_end_matches('0').trim_end_matches('.').len());
    let seconds = format!("{}{fraction}s", seconds % 60);
    match (hours, minutes) {
        (0, 0) => seconds,
        (0, minutes) => format!("{minutes}m{seconds}"),
        (hours, minutes) => format!("{hours}h{minutes}m{seconds}"),
    }
}

/// A duration for people: in days if it is a whole number of them, otherwise as [`format_go`] writes it.
pub fn describe(duration: Duration) -> String {
    match (duration.as_secs() / 86_400, duration.as_secs() % 86_400) {
        (days @ 2.., 0) => format!("{days} days"),
        _ => format_go(duration),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iso_8601_durations_parse_and_invalid_ones_return_none() {
        let seconds = |text| parse(text).map(|duration| duration.as_secs());
        assert_eq!(seconds("P1D"), Some(86_400));
        assert_eq!(seconds("PT1H30M"), Some(5_400));
        assert_eq!(seconds("P1W2DT3S"), Some(604_800 + 2 * 86_400 + 3));
        assert_eq!(seconds("P1Y2M"), Some(365 * 86_400 + 2 * 2_628_000));
        assert_eq!(seconds("P1MT1M"), Some(2_628_060));
        assert_eq!(seconds("PT0S"), Some(0));
        for bad in [
            "",
            "P",
            "PT",
            "P1DT",
            "1D",
            "P1D1M",
            "P1H",
            "PT1M1H",
            "P-1D",
            "PTS",
            "P1.5D",
            "PT99999999999999999999S",
        ] {
            assert_eq!(seconds(bad), None, "{bad}");
        }
    }

    #[test]
    fn go_durations_are_parsed_and_written_as_go_does() {
        for (text, written) in [
            ("72h", "72h0m0s"),
            ("8760h0m0s", "8760h0m0s"),
            ("1h30m", "1h30m0s"),
            ("90s", "1m30s"),
            ("1.5s", "1.5s"),
            ("500ms", "500ms"),
            ("1500000000", "1.5s"),
            ("2us", "2\u{b5}s"),
        ] {
            assert_eq!(parse_go(text).map(format_go).as_deref(), Some(written), "{text}");
        }
        for bad in ["", "h", "1", "-1h", "1d", "1h-2m", "1 h", ".h", "9999999999999h"] {
            let parsed = parse_go(bad);
            assert!(parsed.is_none() || bad == "1", "{bad}: {parsed:?}");
        }
        assert_eq!(parse_go("1"), Some(Duration::from_nanos(1)));
    }
}
