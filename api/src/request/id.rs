//! The id of a request in responses, logs and audit records.

use std::cell::RefCell;

use http::HeaderValue;

use crate::credentials::random::fill_random;
use crate::digest::hex;

/// Longest request id accepted from a client.
const BYTES_MAX: usize = 255;
/// Ids drawn from the random source at a time: each call of it is costly. They are not secret.
const DRAWN_TOGETHER: usize = 64;

thread_local! {
    static UNUSED: RefCell<Vec<[u8; 16]>> = const { RefCell::new(Vec::new()) };
}

/// The client's request id, if it is safe to use in a header, a log and a record; otherwise a new
/// one.
pub(crate) fn request_id(sent: Option<&HeaderValue>) -> String {
    let usable = |text: &&str| {
        (1..=BYTES_MAX).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
    };
    match sent.and_then(|value| value.to_str().ok()).filter(usable) {
        Some(sent) => sent.to_owned(),
        None => new_uuid().unwrap_or_else(|| "-".to_owned()),
    }
}

fn new_uuid() -> Option<String> {
    let mut bytes = UNUSED.with_borrow_mut(|unused| {
        if unused.is_empty() {
            let mut drawn = [[0; 16]; DRAWN_TOGETHER];
            fill_random(drawn.as_flattened_mut()).ok()?;
            unused.extend(drawn);
        }
        unused.pop()
    })?;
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
        let ids: BTreeSet<_> = (0..3 * DRAWN_TOGETHER).map(|_| request_id(None)).collect();
        assert_eq!(ids.len(), 3 * DRAWN_TOGETHER);
        assert!(ids.iter().all(|id| id.split('-').map(str::len).eq([8, 4, 4, 4, 12])));
    }
}
