//! Decodes text files in UTF-8 or UTF-16, with or without a byte-order mark. Other encodings cannot
//! be detected reliably, so they are rejected with the location of the first invalid character.

use std::borrow::Cow;

use zeroize::Zeroizing;

/// How many characters before an invalid byte an error message shows.
const CONTEXT_CHARS_MAX: usize = 40;

/// A location in a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceLocation {
    /// Line, counted from 1.
    pub line: u32,
    /// Column in characters, counted from 1.
    pub column: u32,
}

impl std::fmt::Display for SourceLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.line, self.column)
    }
}

/// The location of the first character that is neither valid UTF-8 nor UTF-16.
///
/// It contains no copy of the text, which may be secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EncodingError {
    /// The first invalid character.
    pub location: SourceLocation,
    /// Byte range of the part of the line before it; empty for UTF-16.
    line_prefix: (usize, usize),
}

impl EncodingError {
    /// The error message without any of the text, for files that contain secrets.
    pub const GENERIC_MESSAGE: &'static str = "the input is not valid UTF-8; save it as UTF-8";

    /// The error message, with the text before the invalid byte. `bytes` is the input of
    /// [`decode`].
    pub fn message(&self, bytes: &[u8]) -> String {
        let before = bytes.get(self.line_prefix.0..self.line_prefix.1).unwrap_or_default();
        let before = std::str::from_utf8(before).unwrap_or_default();
        let skipped = before.chars().count().saturating_sub(CONTEXT_CHARS_MAX);
        let shown: String = before.chars().skip(skipped).collect();
        if shown.trim().is_empty() {
            return Self::GENERIC_MESSAGE.to_owned();
        }
        let more = if skipped > 0 { "…" } else { "" };
        format!("the input after \"{more}{shown}\" is not valid UTF-8; save it as UTF-8")
    }
}

#[derive(Clone, Copy)]
enum ByteOrder {
    Little,
    Big,
}

/// Decodes bytes and strips the byte-order mark. Does not copy UTF-8.
///
/// # Errors
/// [`EncodingError`] if they are in another encoding.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => utf8(rest, 3),
        [0xFF, 0xFE, rest @ ..] => utf16(rest, ByteOrder::Little),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, ByteOrder::Big),
        // Without a mark, assume that the first character is ASCII, as YAML does (1.2.2, section
        // 5.2).
        [1..=255, 0, ..] => utf16(bytes, ByteOrder::Little),
        [0, 1..=255, ..] => utf16(bytes, ByteOrder::Big),
        _ => utf8(bytes, 0),
    }
}

/// Decodes the value of a variable that holds a setting. Such values are often saved from a file, so a
/// byte-order mark and one final line break are removed.
pub fn setting(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let mut text = Zeroizing::new(decode(bytes).ok()?.into_owned());
    let line = text.strip_suffix('\n').map(|line| line.strip_suffix('\r').unwrap_or(line));
    let length = line.unwrap_or(&text).len();
    text.truncate(length);
    Some(text)
}

fn utf8(bytes: &[u8], skipped: usize) -> Result<Cow<'_, str>, EncodingError> {
    let error = match std::str::from_utf8(bytes) {
        Ok(text) => return Ok(Cow::Borrowed(text)),
        Err(error) => error,
    };
    let good = &bytes[..error.valid_up_to()];
    let start = good.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let column = std::str::from_utf8(&good[start..]).map_or(0, |text| text.chars().count());
    let line = good.split(|byte| *byte == b'\n').count() - 1;
    let before = (skipped + start, skipped + good.len());
    Err(EncodingError { location: source_location(line, column), line_prefix: before })
}

fn utf16(bytes: &[u8], order: ByteOrder) -> Result<Cow<'_, str>, EncodingError> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let units = pairs.iter().map(|pair| match order {
        ByteOrder::Little => u16::from_le_bytes(*pair),
        ByteOrder::Big => u16::from_be_bytes(*pair),
    });
    // Allocate enough at once: growing would leave copies of a possible secret in memory.
    let mut text = String::with_capacity(pairs.len() * 3);
    let (mut line, mut column) = (0, 0);
    // Also reject an odd byte at the end, and NUL, which indicates UTF-32.
    let half = odd.first().map(|_| Err(()));
    for character in char::decode_utf16(units).map(|one| one.map_err(|_| ())).chain(half) {
        match character {
            Ok('\0') | Err(()) => {
                zeroize::Zeroize::zeroize(&mut text);
                return Err(EncodingError {
                    location: source_location(line, column),
                    line_prefix: (0, 0),
                });
            }
            Ok('\n') => (line, column) = (line + 1, 0),
            Ok(_) => column += 1,
        }
        text.extend(character);
    }
    Ok(Cow::Owned(text))
}

fn source_location(line: usize, column: usize) -> SourceLocation {
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX).saturating_add(1);
    SourceLocation { line: number(line), column: number(column) }
}

/// The beginning of a user's text for a message, with quotes and unprintable characters escaped.
pub fn excerpt(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    match text.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", text[..end].escape_debug()),
        None => text.escape_debug().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "- !user zoë\n- !variable 🔑\n";

    fn utf16_bytes(text: &str, mark: bool, order: ByteOrder) -> Vec<u8> {
        let units = mark.then_some(0xFEFF).into_iter().chain(text.encode_utf16());
        let bytes = |unit: u16| match order {
            ByteOrder::Little => unit.to_le_bytes(),
            ByteOrder::Big => unit.to_be_bytes(),
        };
        units.flat_map(bytes).collect()
    }

    #[test]
    fn utf8_and_utf16_decode_with_and_without_a_byte_order_mark() {
        let marked = [&b"\xEF\xBB\xBF"[..], TEXT.as_bytes()].concat();
        assert_eq!(decode(TEXT.as_bytes()).as_deref(), Ok(TEXT));
        assert_eq!(decode(&marked).as_deref(), Ok(TEXT));
        for mark in [true, false] {
            for order in [ByteOrder::Little, ByteOrder::Big] {
                assert_eq!(decode(&utf16_bytes(TEXT, mark, order)).as_deref(), Ok(TEXT));
            }
        }
        for empty in [&b""[..], b"\xEF\xBB\xBF", b"\xFF\xFE", b"\xFE\xFF"] {
            assert_eq!(decode(empty).as_deref(), Ok(""));
        }
    }

    #[test]
    fn other_encodings_are_rejected_with_location_and_preceding_text() {
        let bytes = b"- !user ann\n- !variable\n  id: caf\xE9\n";
        let error = decode(bytes).unwrap_err();
        assert_eq!(error.location, SourceLocation { line: 3, column: 10 });
        assert_eq!(
            error.message(bytes),
            "the input after \"  id: caf\" is not valid UTF-8; save it as UTF-8"
        );
        let long = [&[b'x'; 100][..], b"\xFF"].concat();
        let shown = decode(&long).unwrap_err().message(&long);
        assert!(shown.contains(&format!("\"…{}\"", "x".repeat(CONTEXT_CHARS_MAX))), "{shown}");
        assert_eq!(
            decode(b"a\n\xE9").unwrap_err().message(b"a\n\xE9"),
            EncodingError::GENERIC_MESSAGE
        );
        // An odd byte, half a surrogate pair, and UTF-32.
        for broken in [&b"\xFF\xFEa\0b"[..], b"\xFF\xFE\x3D\xD8", b"\xFF\xFE\0\0a\0\0\0"] {
            assert_eq!(decode(broken).unwrap_err().location.line, 1, "{broken:?}");
        }
    }
}
