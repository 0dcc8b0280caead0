//! Formats and parses timestamps, all in UTC.

use conclave_domain::types::time::Timestamp;
use time::format_description::well_known::Iso8601;
use time::{Date, OffsetDateTime, PrimitiveDateTime, Time};

/// Times after the year 9999 become the end of that year.
fn utc(at: Timestamp) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(at.0) * 1_000_000)
        .unwrap_or(PrimitiveDateTime::MAX.assume_utc())
}

/// `2017-08-07T22:30:00.145+00:00`, as in JSON documents.
pub fn with_offset(at: Timestamp) -> String {
    with_fraction(at) + "+00:00"
}

/// `2017-08-07T22:30:00Z`, as for expirations and the age of API keys.
pub fn whole_seconds(at: Timestamp) -> String {
    without_zone(utc(at)) + "Z"
}

/// `2017-08-07T22:30:00.145Z`, as in audit records.
pub fn milliseconds(at: Timestamp) -> String {
    with_fraction(at) + "Z"
}

fn with_fraction(at: Timestamp) -> String {
    let at = utc(at);
    let mut text = without_zone(at) + ".";
    push_digits::<3>(&mut text, at.millisecond().into());
    text
}

/// Without `format!`, which is slow, since every request has an audit record.
fn without_zone(at: OffsetDateTime) -> String {
    let (year, month, day) = at.to_calendar_date();
    let (hour, minute, second) = at.to_hms();
    let mut text = String::with_capacity(32);
    text.extend((year < 0).then_some('-'));
    push_digits::<4>(&mut text, year.unsigned_abs());
    let parts = [('-', month.into()), ('-', day), ('T', hour), (':', minute), (':', second)];
    for (separator, number) in parts {
        text.push(separator);
        push_digits::<2>(&mut text, number.into());
    }
    text
}

fn push_digits<const COUNT: u32>(text: &mut String, number: u32) {
    let digits = (0..COUNT).rev().map(|place| number / 10_u32.pow(place) % 10);
    text.extend(digits.filter_map(|digit| char::from_digit(digit, 10)));
}

/// Parses an ISO 8601 date with optional time, fraction and zone; UTC without a zone.
pub fn parse_iso8601(text: &str) -> Option<Timestamp> {
    let text = text.trim();
    let at = OffsetDateTime::parse(text, &Iso8601::PARSING)
        .or_else(|_no_zone| {
            PrimitiveDateTime::parse(text, &Iso8601::PARSING).map(PrimitiveDateTime::assume_utc)
        })
        .or_else(|_no_time| {
            let date = Date::parse(text, &Iso8601::PARSING)?;
            Ok::<_, time::error::Parse>(PrimitiveDateTime::new(date, Time::MIDNIGHT).assume_utc())
        })
        .ok()?;
    i64::try_from(at.unix_timestamp_nanos().div_euclid(1_000_000)).ok().map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_written_as_clients_read_them() {
        let at = Timestamp(1_502_145_000_145);
        assert_eq!(with_offset(at), "2017-08-07T22:30:00.145+00:00");
        assert_eq!(whole_seconds(at), "2017-08-07T22:30:00Z");
        assert_eq!(milliseconds(Timestamp(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(whole_seconds(Timestamp(951_782_400_000)), "2000-02-29T00:00:00Z");
        assert_eq!(whole_seconds(Timestamp(-1000)), "1969-12-31T23:59:59Z");
        assert_eq!(whole_seconds(Timestamp(4_107_542_399_000)), "2100-02-28T23:59:59Z");
    }

    #[test]
    fn dates_are_read_as_clients_write_them() {
        let read = |text| parse_iso8601(text).map(milliseconds);
        for (text, expected) in [
            ("2050-12-31T01:02:03Z", "2050-12-31T01:02:03.000Z"),
            ("2050-12-31T01:02:03+01:00", "2050-12-31T00:02:03.000Z"),
            ("2050-12-31T01:02:03", "2050-12-31T01:02:03.000Z"),
            ("2050-12-31T01:02:03.123456", "2050-12-31T01:02:03.123Z"),
            ("2050-12-31", "2050-12-31T00:00:00.000Z"),
        ] {
            assert_eq!(read(text).as_deref(), Some(expected), "{text}");
        }
        for text in ["", "tomorrow", "2050-13-01T00:00:00Z", "2050-12-31T25:00:00Z", "1700000000"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
