//! Writes JSON as Conjur does: compact, with `<`, `>`, `&`, U+2028 and U+2029 escaped. Documents
//! with secrets are zeroized.

use std::io;

use serde::Serialize;
use serde_json::Value;
use serde_json::ser::Formatter;
use zeroize::{Zeroize, Zeroizing};

struct HtmlSafe;

impl Formatter for HtmlSafe {
    fn write_string_fragment<W>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()>
    where
        W: ?Sized + io::Write,
    {
        let bytes = fragment.as_bytes();
        // Most text needs no escape, and this scan without an early exit is vectorized.
        let is_special = |byte: &u8| matches!(byte, b'<' | b'>' | b'&' | 0xE2);
        if !bytes.iter().fold(false, |found, byte| found | is_special(byte)) {
            return writer.write_all(bytes);
        }
        let mut written = 0;
        for (at, byte) in bytes.iter().enumerate() {
            let (escape, length): (&[u8], usize) = match byte {
                b'<' => (b"\\u003c", 1),
                b'>' => (b"\\u003e", 1),
                b'&' => (b"\\u0026", 1),
                0xE2 if bytes[at..].starts_with(b"\xE2\x80\xA8") => (b"\\u2028", 3),
                0xE2 if bytes[at..].starts_with(b"\xE2\x80\xA9") => (b"\\u2029", 3),
                _ => continue,
            };
            writer.write_all(&bytes[written..at])?;
            writer.write_all(escape)?;
            written = at + length;
        }
        writer.write_all(&bytes[written..])
    }
}

/// Writes a value as JSON.
pub fn to_vec(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(256);
    write(&mut bytes, value);
    bytes
}

/// Writes a value with secrets as JSON, into memory that is zeroized on drop. It is allocated in
/// full size, since growing would leave copies behind.
pub fn to_zeroizing_vec(value: &impl Serialize) -> Zeroizing<Vec<u8>> {
    let mut length = ByteCounter(0);
    write_to(&mut length, value);
    let mut bytes = Zeroizing::new(Vec::with_capacity(length.0));
    write(&mut bytes, value);
    bytes
}

/// Counts the bytes written.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A document whose strings are zeroized on drop.
#[derive(Serialize)]
#[serde(transparent)]
pub struct SecretJson(pub Value);

impl Drop for SecretJson {
    fn drop(&mut self) {
        zeroize_strings(&mut self.0);
    }
}

/// Zeroizes every string in a document, except field names.
pub fn zeroize_strings(value: &mut Value) {
    match value {
        Value::String(text) => text.zeroize(),
        Value::Array(items) => items.iter_mut().for_each(zeroize_strings),
        Value::Object(fields) => fields.values_mut().for_each(zeroize_strings),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Decodes the text between the quotes of a valid JSON string; `None` if it has half of a surrogate pair.
///
/// `serde_json` would do this in a buffer that it does not wipe, and every PEM key has escapes.
pub fn unescape(mut rest: &str) -> Option<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::with_capacity(rest.len()));
    while let Some((plain, escaped)) = rest.split_once('\\') {
        let unit = |at| u16::from_str_radix(escaped.get(at..at + 5)?.strip_prefix('u')?, 16).ok();
        let (character, length) = match escaped.chars().next()? {
            'b' => ('\u{8}', 1),
            'f' => ('\u{c}', 1),
            'n' => ('\n', 1),
            'r' => ('\r', 1),
            't' => ('\t', 1),
            'u' => {
                let second = unit(6).filter(|_| escaped.get(5..6) == Some("\\"));
                let character =
                    char::decode_utf16([unit(0)?].into_iter().chain(second)).next()?.ok()?;
                (character, 6 * character.len_utf16() - 1)
            }
            other => (other, 1),
        };
        text.push_str(plain);
        text.push(character);
        rest = escaped.get(length..)?;
    }
    text.push_str(rest);
    Some(text)
}

/// Appends a value as JSON to `bytes`.
pub fn write(bytes: &mut Vec<u8>, value: &impl Serialize) {
    write_to(bytes, value);
}

fn write_to(to: impl io::Write, value: &impl Serialize) {
    let mut serializer = serde_json::Serializer::with_formatter(to, HtmlSafe);
    // Writing to memory cannot fail, and all our documents have string keys.
    if let Err(error) = value.serialize(&mut serializer) {
        tracing::error!(%error, "json.write");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_document_is_written_in_one_allocation_and_zeroized() {
        let mut document = serde_json::json!({"a": ["<one>", {"b": "two"}], "c": 3});
        let bytes = to_zeroizing_vec(&document);
        assert_eq!(*bytes, to_vec(&document));
        assert_eq!(bytes.capacity(), bytes.len());
        zeroize_strings(&mut document);
        assert_eq!(document, serde_json::json!({"a": ["", {"b": ""}], "c": 3}));
    }

    #[test]
    fn markup_and_line_separators_are_escaped() {
        let text = String::from_utf8(to_vec(&"<a>&b\u{2028}ü\u{2029}\"\n")).unwrap();
        assert_eq!(text, r#""\u003ca\u003e\u0026b\u2028ü\u2029\"\n""#);
    }
}
