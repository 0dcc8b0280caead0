//! Parses a flat JSON object. Numbers and Booleans keep their text.

use std::fmt;

use conclave_api_core::wire::json::unescape;
use conclave_domain::rules::kv::KEYS_MAX;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;
use zeroize::Zeroizing;

use super::entry::{self, Entries, Entry, FileError};

pub(super) fn parse(text: &str) -> Result<Entries, FileError> {
    // For any other value, the library's error would quote it.
    let start = text.trim_ascii_start();
    if !start.starts_with('{') {
        let line = 1 + text[..text.len() - start.len()].matches('\n').count();
        return Err(FileError::new(line, r#"expected a JSON object such as {"KEY": "value"}"#));
    }
    let mut reader = serde_json::Deserializer::from_str(text);
    let fields = reader.deserialize_map(Fields).and_then(|fields| reader.end().map(|()| fields));
    let fields = fields.map_err(|error| {
        let message = error.to_string();
        let cause = message.split(" at line ").next().unwrap_or_default();
        FileError::new(error.line(), format!("the JSON is invalid: {cause}"))
    })?;
    let (mut entries, mut line, mut counted) = (Entries::new(), 1, 0);
    for (key, value) in fields {
        let offset = key.get().as_ptr().addr() - text.as_ptr().addr();
        line += text[counted..offset].matches('\n').count();
        counted = offset;
        let [key, value] =
            [key, value].map(|raw| scalar(raw.get()).map_err(|why| FileError::new(line, why)));
        entry::add(&mut entries, &key?, Entry::new(line, value?, &[]))?;
    }
    Ok(entries)
}

fn scalar(raw: &str) -> Result<Zeroizing<String>, &'static str> {
    if let Some(content) = raw.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        unescape(content).ok_or("the text is not valid Unicode; encode binary data in Base64")
    } else if raw == "null" {
        Err(r#"the value is null; write "" for an empty value, or remove the key"#)
    } else if raw.starts_with(['{', '[']) {
        Err(
            "nested values are not supported; write the value as a string, or use keys such as db/password",
        )
    } else {
        Ok(Zeroizing::new(raw.to_owned()))
    }
}

/// Collects the fields as slices of the text, so that they have a position and the library copies no value.
struct Fields;

impl<'a> Visitor<'a> for Fields {
    type Value = Vec<(&'a RawValue, &'a RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            // One field beyond the limit is enough to report it.
            if fields.len() <= KEYS_MAX {
                fields.push(field);
            }
        }
        Ok(fields)
    }
}
