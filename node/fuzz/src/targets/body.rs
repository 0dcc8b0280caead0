//! Request bodies, as JSON and as forms, and the durations in them: their size is limited, and values round-trip.

use std::time::Duration;

use conclave_api::parsers::{json_pairs, json_response, query_pairs, secret_form_value};
use conclave_domain::types::{duration, text};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "body",
    seeds: || seeds::lines(include_str!("../../seeds/bodies.txt")),
    dictionary: include_str!("../../dictionaries/body.json"),
    check,
    memory_bytes_max: 4 << 20,
};

const PARAMETERS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 1024;

fn check(input: &[u8]) -> bool {
    if let Some(secret) = secret_form_value(input, "jwt") {
        let form = format!("jwt={}", utf8_percent_encode(&secret, NON_ALPHANUMERIC));
        assert_eq!(secret_form_value(form.as_bytes(), "jwt"), Some(secret));
    }
    let Ok(text) = text::decode(input) else { return false };
    let pairs = match serde_json::from_str::<Value>(&text) {
        Ok(body) => check_json(&body),
        Err(_) => query_pairs(&text),
    };
    let Some(pairs) = pairs else { return false };
    assert!(pairs.len() <= PARAMETERS_MAX);
    for (_, value) in &pairs {
        check_durations(value);
    }
    true
}

fn check_json(body: &Value) -> Option<Vec<(String, String)>> {
    let pairs = json_pairs(body)?;
    assert!(pairs.iter().all(|(name, _)| name.len() <= NAME_BYTES_MAX));
    // As strings, because floating-point numbers do not round-trip exactly.
    let written = json_response(&serde_json::json!(pairs));
    assert!(!written.iter().any(|byte| b"<>&".contains(byte)));
    let read: Vec<(String, String)> = serde_json::from_slice(&written).expect("a response is JSON");
    assert_eq!(read, pairs);
    Some(pairs)
}

fn check_durations(text: &str) {
    if let Some(parsed) = duration::parse(text) {
        assert_eq!(duration::parse(&format!("PT{}S", parsed.as_secs())), Some(parsed));
    }
    // Go's durations end at 2^63 nanoseconds.
    let range = Duration::from_nanos(1)..Duration::from_nanos(1 << 63);
    if let Some(parsed) = duration::parse_go(text).filter(|parsed| range.contains(parsed)) {
        assert_eq!(duration::parse_go(&duration::format_go(parsed)), Some(parsed));
    }
}
