//! Parses the profiles that Callgrind writes.

/// Reads `totals`, the last line of a complete profile.
pub(super) fn total_instructions(profile: &str) -> Option<u64> {
    let fields = |key| {
        let line = profile.lines().find_map(|line| line.strip_prefix(key));
        line.map(str::split_whitespace)
    };
    let column = fields("events:")?.position(|event| event == "Ir")?;
    fields("totals:")?.nth(column)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = "\
# callgrind format
version: 1
creator: callgrind-3.19.0
part: 2

desc: Trigger: dump

positions: line
events: Ir
summary: 5000000000

fn=(12) totals: 7
0 4999999000
cfn=(14) memcpy
calls=3 0
0 1000

fn=(14)
0 1000

totals: 5000000000
";

    #[test]
    fn total_is_read_from_the_last_line() {
        assert_eq!(total_instructions(DUMP), Some(5_000_000_000));
    }

    #[test]
    fn instructions_are_found_among_other_events() {
        assert_eq!(total_instructions("events: Dr Ir Dw\ntotals: 1 2 3\n"), Some(2));
        assert_eq!(total_instructions("events: Dr Dw\ntotals: 1 3\n"), None);
    }

    #[test]
    fn incomplete_or_invalid_profile_has_no_total() {
        let (truncated, _) = DUMP.rsplit_once("totals:").unwrap();
        for profile in [truncated, "", "events: Ir\ntotals:\n", "events: Ir\ntotals: many\n"] {
            assert_eq!(total_instructions(profile), None, "{profile}");
        }
    }
}
