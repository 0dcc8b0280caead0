//! The value of a key in Vault's key-value (KV) API. `serde_json::Value` would round numbers, and is not wiped.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use zeroize::Zeroizing;

/// It can be deserialized only from JSON text in memory.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct KvValue {
    /// The content of a string, or the JSON text of anything else.
    text: Zeroizing<String>,
    is_string: bool,
}

impl KvValue {
    /// The value as a variable holds it.
    pub(crate) fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.text.as_bytes().to_vec())
    }

    /// The length of the value in a JSON document.
    pub(crate) fn json_len(&self) -> usize {
        if self.is_string { string_len(&self.text) } else { self.text.len() }
    }
}

/// The length of a string in a JSON document, with its quotes and escapes.
pub(crate) fn string_len(text: &str) -> usize {
    let lengths = text.bytes().map(|byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        other if other < b' ' => 6,
        _ => 1,
    });
    lengths.sum::<usize>() + 2
}

impl<'de> Deserialize<'de> for KvValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = <&RawValue>::deserialize(deserializer)?.get();
        if !json.starts_with('"') {
            return Ok(Self { text: compact(json), is_string: false });
        }
        let text: String = serde_json::from_str(json).map_err(serde::de::Error::custom)?;
        Ok(Self { text: Zeroizing::new(text), is_string: true })
    }
}

impl Serialize for KvValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_string {
            return serializer.serialize_str(&self.text);
        }
        let json: &RawValue =
            serde_json::from_str(&self.text).map_err(serde::ser::Error::custom)?;
        json.serialize(serializer)
    }
}

/// Removes the white space between the tokens of valid JSON, and the escapes that Vault adds for HTML.
fn compact(json: &str) -> Zeroizing<String> {
    // The result is never longer, so the buffer does not move.
    let mut text = Zeroizing::new(String::with_capacity(json.len()));
    let (mut characters, mut in_string) = (json.chars(), false);
    while let Some(character) = characters.next() {
        if character == '\\' {
            let rest = characters.as_str();
            if let Some(plain) = needlessly_escaped(rest) {
                text.push(plain);
                characters = rest["u0000".len()..].chars();
            } else {
                text.push(character);
                text.extend(characters.next());
            }
        } else if in_string || !character.is_ascii_whitespace() {
            in_string ^= character == '"';
            text.push(character);
        }
    }
    text
}

/// `escape` is the text after a backslash.
fn needlessly_escaped(escape: &str) -> Option<char> {
    let code = u32::from_str_radix(escape.strip_prefix('u')?.get(..4)?, 16).ok()?;
    char::from_u32(code).filter(|plain| *plain >= ' ' && !matches!(plain, '"' | '\\'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_digits_and_types() {
        for (json, expected) in [
            ("123456789012345678901234", "123456789012345678901234"),
            ("1.10", "1.10"),
            ("null", "null"),
            (r#""1.10""#, "1.10"),
            (r#""a\n\u0001\"\u003c""#, "a\n\u{1}\"<"),
            ("{ \"a b\": [1e400,\n -0.0] }", r#"{"a b":[1e400,-0.0]}"#),
            (r#"["\u0026 \" \\u0026 \u0022\\", 1]"#, r#"["& \" \\u0026 \u0022\\",1]"#),
        ] {
            let value: KvValue = serde_json::from_str(json).unwrap();
            assert_eq!(value.to_bytes().as_slice(), expected.as_bytes());
            let written = serde_json::to_string(&value).unwrap();
            assert_eq!(written.len(), value.json_len(), "{json}");
            assert_eq!(written.starts_with('"'), json.starts_with('"'), "{json}");
            let reread: KvValue = serde_json::from_str(&written).unwrap();
            assert_eq!(reread.to_bytes(), value.to_bytes());
        }
    }
}
