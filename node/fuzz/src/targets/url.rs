//! Paths and queries: they are decoded exactly once, and extra slashes do not change the route.

use conclave_api::parsers::{path_segments, query_items, query_pairs};
use conclave_api::router::route_name;
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "url",
    seeds: || seeds::lines(include_str!("../../seeds/urls.txt")),
    dictionary: include_str!("../../dictionaries/url.json"),
    check,
    memory_bytes_max: 1 << 20,
};

const METHODS: [Method; 6] =
    [Method::GET, Method::POST, Method::PUT, Method::PATCH, Method::DELETE, Method::HEAD];

fn check(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let (path, query) = text.split_once('?').unwrap_or((&text, ""));
    check_path(path);
    check_query(query);
    let method = &METHODS[input.len() % METHODS.len()];
    let route = route_name(method, path, query);
    if path.starts_with('/') {
        assert_eq!(route_name(method, &format!("{path}/"), query), route);
        assert_eq!(route_name(method, &format!("/{path}"), query), route);
    }
    route.is_some()
}

fn check_path(path: &str) {
    let Some(segments) = path_segments(path) else { return };
    assert!(segments.iter().all(|segment| !segment.is_empty() && !segment.contains('\0')));
    let raw = path.split('/').filter(|segment| !segment.is_empty());
    let expected: Vec<String> =
        raw.map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned()).collect();
    assert!(expected == segments || expected[0] == "api" && expected[1..] == segments);
}

fn check_query(query: &str) {
    let Some(pairs) = query_pairs(query) else { return };
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let encoded: Vec<String> =
        pairs.iter().map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    assert_eq!(query_pairs(&encoded.join("&")).as_ref(), Some(&pairs));
    if let Some((name, value)) = pairs.last() {
        assert_eq!(&query_items(query, name).join(","), value);
    }
}
