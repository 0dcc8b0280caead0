//! The id of a request in responses, logs and audit records.

use conclave_domain::types::digest::hex;
use http::HeaderValue;

use crate::credentials::random::unique_id;

/// Longest request id accepted from a client.
const BYTES_MAX: usize = 255;

/// The client's request id, if it is safe to use in a header, a log and a record; otherwise a new
/// one.
pub fn request_id(sent: Option<&HeaderValue>) -> String {
    let usable = |text: &&str| {
        (1..=BYTES_MAX).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
    };
    match sent.and_then(|value| value.to_str().ok()).filter(usable) {
        Some(sent) => sent.to_owned(),
        None => new_uuid().unwrap_or_else(|| "-".to_owned()),
    }
}

fn new_uuid() -> Option<String> {
    let mut bytes = unique_id().ok()?;
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let text = hex(&bytes);
    Some([&text[..8], &text[8..12], &text[12..16], &text[16..20], &text[20..]].join("-"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn new_ids_are_distinct_uuids_across_draws() {
        let ids: BTreeSet<_> = (0..200).map(|_| request_id(None)).collect();
        assert_eq!(ids.len(), 200);
        assert!(ids.iter().all(|id| id.split('-').map(str::len).eq([8, 4, 4, 4, 12])));
    }
}
