//! Parses the values file of an import: `id: value` pairs as YAML or JSON. Binary values are base64:
//!
//! ```yaml
//! app/db/password: correct horse
//! app/tls/key: {base64: LS0tLS1CRUdJTg==}
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_common::exit::{Exit, Failure};
use serde::de::{Deserializer as _, Error as _, MapAccess, Visitor};
use zeroize::Zeroizing;

use super::yaml::{self, YamlNode, YamlValue};
use crate::args::ids::FullId;
use crate::terminal::output::{shell_word, with_hint};

/// The values of a variable by version number.
pub(super) type Versions = BTreeMap<u32, Zeroizing<Vec<u8>>>;

/// A variable and its new value.
pub(super) struct ValueEntry {
    /// The variable.
    pub(super) id: FullId,
    /// Its value.
    pub(super) value: Zeroizing<Vec<u8>>,
    /// Its versions, including the current one, if the source numbers them.
    pub(super) versions: Versions,
    /// Its line in the file; 0 if unknown.
    pub(super) line: usize,
}

/// Parses a values file. Without `account`, ids may belong to any account.
///
/// # Errors
/// The first error, with file and line.
pub(super) fn parse(
    path: &Path,
    text: &str,
    account: Option<&str>,
) -> Result<Vec<ValueEntry>, Failure> {
    let is_json = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("json"));
    let raw = if is_json { from_json(text) } else { from_yaml(text) };
    let raw =
        raw.map_err(|(line, error)| with_dotenv_hint(error_at(path, line, &error), path, text))?;
    let mut entries = Vec::with_capacity(raw.len());
    let mut seen = std::collections::HashMap::with_capacity(raw.len());
    for RawEntry { id: text, value, line } in raw {
        let id = FullId::parse(account.unwrap_or_default(), Some("variable"), &text)
            .map_err(|failure| error_at(path, line, &failure.message))?;
        if id.kind != "variable" || account.is_some_and(|account| id.account != account) {
            return Err(error_at(path, line, &format!("{text} is not a variable in this account")));
        }
        if value.iter().all(u8::is_ascii_whitespace) {
            return Err(error_at(
                path,
                line,
                &format!("{text} has an empty value, which is not allowed"),
            ));
        }
        if let Some(before) = seen.insert(id.identifier.clone(), line) {
            return Err(error_at(path, line, &format!("{text} is a duplicate of line {before}")));
        }
        entries.push(ValueEntry { id, value, versions: Versions::new(), line });
    }
    Ok(entries)
}

/// Points to the right command if the first entry of the file has the form `KEY=value`.
fn with_dotenv_hint(failure: Failure, path: &Path, text: &str) -> Failure {
    let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
    let key = first.and_then(|line| line.split_once('=')).map(|(key, _)| key);
    if key.is_none_or(|key| key.contains(": ") || key.contains(['{', '"'])) {
        return failure;
    }
    let file = shell_word(&path.to_string_lossy());
    with_hint(
        &failure,
        format!("To import a .env file, run `conclave secret import {file} FOLDER`."),
    )
}

/// An error at a line of a file.
pub(super) fn error_at(path: &Path, line: usize, reason: &str) -> Failure {
    let position = if line == 0 { String::new() } else { format!(":{line}") };
    Failure::new(Exit::Configuration, format!("{}{position}: {reason}", path.display()))
}

struct RawEntry {
    id: String,
    value: Zeroizing<Vec<u8>>,
    line: usize,
}

fn from_base64(text: &str) -> Result<Zeroizing<Vec<u8>>, String> {
    let packed: Zeroizing<String> =
        Zeroizing::new(text.chars().filter(|c| !c.is_whitespace()).collect());
    // The decoder's message would reveal a byte of the value.
    STANDARD.decode(packed.as_bytes()).map(Zeroizing::new).map_err(|_| "invalid base64".to_owned())
}

fn from_yaml(text: &str) -> Result<Vec<RawEntry>, (usize, String)> {
    let Some(root) = yaml::parse(text)? else { return Ok(Vec::new()) };
    let YamlValue::Map(pairs) = root.value else {
        return Err((root.line, "expected `id: value` pairs".to_owned()));
    };
    pairs.into_iter().map(|(key, value)| yaml_pair(&key, &value)).collect()
}

fn yaml_pair(key: &YamlNode, value: &YamlNode) -> Result<RawEntry, (usize, String)> {
    let Some(id) = key.text() else {
        return Err((key.line, "expected a variable ID".to_owned()));
    };
    let line = key.line;
    let wrong = |reason: &str| (line, format!("{id}: {reason}"));
    let bytes = match &value.value {
        YamlValue::Scalar { is_null: true, .. } => return Err(wrong("has no value")),
        YamlValue::Scalar { text, tag, .. } if tag == "binary" => {
            from_base64(text).map_err(|error| wrong(&error))?
        }
        YamlValue::Scalar { text, .. } => Zeroizing::new(text.as_bytes().to_vec()),
        YamlValue::Map(pairs) => match pairs.as_slice() {
            [(name, packed)] if name.text() == Some("base64") => {
                let packed = packed.text().ok_or_else(|| wrong("invalid base64"))?;
                from_base64(packed).map_err(|error| wrong(&error))?
            }
            _ => return Err(wrong("expected text, or {base64: …}")),
        },
        YamlValue::List(_) => return Err(wrong("expected text, or {base64: …}")),
    };
    Ok(RawEntry { id: id.to_owned(), value: bytes, line })
}

fn from_json(text: &str) -> Result<Vec<RawEntry>, (usize, String)> {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let mut raw = deserializer
        .deserialize_map(PairsVisitor)
        .and_then(|raw| deserializer.end().map(|()| raw))
        .map_err(|error| (error.line(), error.to_string()))?;
    for (entry, line) in raw.iter_mut().zip(json_key_lines(text)) {
        entry.line = line;
    }
    Ok(raw)
}

/// The lines of the keys of a JSON object, which must be valid.
fn json_key_lines(text: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    let (mut line, mut depth) = (1, 0);
    let (mut in_string, mut is_escaped, mut expects_key) = (false, false, false);
    for byte in text.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => {
                if expects_key && !in_string {
                    lines.push(line);
                    expects_key = false;
                }
                in_string = !in_string;
            }
            _ if in_string => {}
            b'\n' => line += 1,
            b'{' => {
                depth += 1;
                expects_key = depth == 1;
            }
            b'}' => depth -= 1,
            b',' => expects_key = depth == 1,
            _ => {}
        }
    }
    lines
}

/// Reads the pairs of a JSON object in their order, including duplicates.
struct PairsVisitor;

impl<'de> Visitor<'de> for PairsVisitor {
    type Value = Vec<RawEntry>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object that maps IDs to values")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut pairs = Vec::new();
        while let Some(id) = map.next_key::<String>()? {
            let JsonValue(value) = map.next_value()?;
            pairs.push(RawEntry { id, value, line: 0 });
        }
        Ok(pairs)
    }
}

/// A string, or an object with the single field `base64`.
struct JsonValue(Zeroizing<Vec<u8>>);

impl<'de> serde::Deserialize<'de> for JsonValue {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ValueVisitor;
        impl<'de> Visitor<'de> for ValueVisitor {
            type Value = JsonValue;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text, or {\"base64\": …}")
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<JsonValue, E> {
                Ok(JsonValue(Zeroizing::new(text.as_bytes().to_vec())))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonValue, A::Error> {
                let pair: Option<(String, String)> = map.next_entry()?;
                match pair {
                    Some((name, packed)) if name == "base64" => {
                        if map.next_key::<String>()?.is_some() {
                            return Err(A::Error::custom(
                                "expected {\"base64\": …} without other fields",
                            ));
                        }
                        let packed = Zeroizing::new(packed);
                        from_base64(&packed).map(JsonValue).map_err(A::Error::custom)
                    }
                    _ => Err(A::Error::custom("expected text, or {\"base64\": …}")),
                }
            }
        }
        deserializer.deserialize_any(ValueVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, text: &str) -> Result<Vec<(String, Vec<u8>, usize)>, String> {
        let entries =
            parse(Path::new(name), text, Some("dev")).map_err(|failure| failure.message)?;
        let flat = entries.into_iter();
        Ok(flat.map(|entry| (entry.id.identifier, entry.value.to_vec(), entry.line)).collect())
    }

    #[test]
    fn yaml_and_json_values_are_parsed_with_line_numbers() {
        let yaml = "---\na/b: yes\n'c d': \"x\\ty\"\nk: {base64: AP8=}\nl: !!binary AP8=\nm: |\n  two\n  lines\n";
        let got = read("v.yml", yaml).unwrap();
        assert_eq!(got[0], ("a/b".to_owned(), b"yes".to_vec(), 2));
        assert_eq!(got[1], ("c d".to_owned(), b"x\ty".to_vec(), 3));
        assert_eq!(got[2], ("k".to_owned(), vec![0, 255], 4));
        assert_eq!(got[3], ("l".to_owned(), vec![0, 255], 5));
        assert_eq!(got[4], ("m".to_owned(), b"two\nlines\n".to_vec(), 6));
        let json = "{\n \"a\": \"\\ud83d\\ude00\",\n \"dev:variable:b\": {\"base64\": \"AP8=\"}}";
        let got = read("v.json", json).unwrap();
        assert_eq!(got[0], ("a".to_owned(), "\u{1f600}".as_bytes().to_vec(), 2));
        assert_eq!(got[1], ("b".to_owned(), vec![0, 255], 3));
    }

    #[test]
    fn errors_name_file_and_line() {
        let cases = [
            ("v.yml", "a: 1\nb:\n", "v.yml:2: b: has no value"),
            ("v.yml", "a: 1\na: 2\n", "v.yml:2: a is a duplicate of line 1"),
            ("v.yml", "a: 1\nb: [x]\n", "v.yml:2: b: expected text"),
            ("v.yml", "a: 1\nb: {base64: '?'}\n", "v.yml:2: b: invalid base64"),
            ("v.yml", "- a\n", "v.yml:1: expected `id: value` pairs"),
            ("v.yml", "user:bob: x\n", "is not a variable in this account"),
            ("v.json", "{\"a\": 1}", "v.json:1: invalid type"),
            // Here the key is also part of earlier values.
            (
                "v.json",
                r#"{"a": "say \"b\",", "c": {"base64": "AA=="},
                "b": " "}"#,
                "v.json:2: b has an empty value",
            ),
            ("v.json", "{\"b\": \"d\",\n\"c\": \"x\",\n\"d\": \"\"}", "v.json:3: d has an empty"),
            ("v.json", "{\"a\": \"x\",\n}", "v.json:2: "),
        ];
        for (name, text, expected) in cases {
            let message = read(name, text).unwrap_err();
            assert!(message.contains(expected), "{text:?}: {message}");
        }
    }
}
