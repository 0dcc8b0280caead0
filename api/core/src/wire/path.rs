//! Splits paths into segments, then decodes each segment once.
//!
//! A percent-encoded slash belongs to its segment and never separates two; `%252F` is the text
//! `%2F`. The only normalisation is for what clients are known to send: double and trailing
//! slashes, and a leading `/api`.

use std::borrow::Cow;

use conclave_domain::access::folder;
use conclave_domain::types::id::{Id, IdError, ResourceKind};

/// The raw segments of a path, for matching.
pub fn split(path: &str) -> Vec<&str> {
    let mut segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
    if segments.first() == Some(&"api") {
        segments.remove(0);
    }
    segments
}

/// Decodes one segment: `%XX` once, `+` stays. `None` for invalid UTF-8, NUL, or a `%` without two
/// hex digits.
pub fn decode(segment: &str) -> Option<Cow<'_, str>> {
    if !segment.contains('%') {
        return (!segment.contains('\0')).then_some(Cow::Borrowed(segment));
    }
    let mut bytes = Vec::with_capacity(segment.len());
    let mut rest = segment.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        if byte == b'%' {
            let [high, low, after @ ..] = after else { return None };
            bytes.push(hex_digit(*high)? << 4 | hex_digit(*low)?);
            rest = after;
        } else {
            bytes.push(byte);
            rest = after;
        }
    }
    let text = String::from_utf8(bytes).ok()?;
    (!text.contains('\0')).then_some(Cow::Owned(text))
}

/// Decodes the remaining segments and joins them with slashes.
pub fn decode_tail(segments: &[&str]) -> Option<String> {
    let mut text = String::new();
    for (at, segment) in segments.iter().enumerate() {
        if at > 0 {
            text.push('/');
        }
        text.push_str(&decode(segment)?);
    }
    Some(text)
}

/// An ID from a request in the form that the state uses. Clients can write a folder with a trailing slash.
pub fn canonical(id: Id) -> Result<Id, IdError> {
    if id.kind() == ResourceKind::Folder {
        folder::parse(id.account(), id.identifier())
    } else {
        Ok(id)
    }
}

fn hex_digit(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        b'A'..=b'F' => Some(byte - b'A' + 10),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_split_before_they_are_decoded() {
        let tail = |path: &str| decode_tail(&split(path));
        assert_eq!(split("/api//a/b%2Fc/"), ["a", "b%2Fc"]);
        assert_eq!(split("/api/api/x"), ["api", "x"]);
        assert_eq!(tail("/a%2Fb/c").unwrap(), "a/b/c");
        assert_eq!(tail("/a%252Fb").unwrap(), "a%2Fb");
        assert_eq!(tail("/a%2F%2Fb").unwrap(), "a//b");
        assert_eq!(tail("/a+b;c/../.").unwrap(), "a+b;c/../.");
        assert_eq!(tail("/x%00"), None);
        assert_eq!(tail("/x%ff"), None);
        assert_eq!(tail("/x%2"), None);
        assert_eq!(tail("/x%zz"), None);
    }
}
