//! Takes JSON apart without leaving copies of its values in memory that is not wiped.

use std::collections::BTreeMap;
use std::fmt;

use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::wire::json::unescape;
use conclave_domain::rules::kv::KEYS_MAX;
use serde::de::{Deserializer as _, Error as _, MapAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use zeroize::Zeroizing;

use crate::routes::vault::body::refused;

/// Most levels of objects in a patched value. Each level parses its content again.
const PATCH_DEPTH_MAX: usize = 16;
/// Most levels of a value whose names `subkeys` returns, for the same reason.
const SUBKEYS_DEPTH_MAX: u32 = 16;

/// The fields of an object, whose values stay in the text that they came from.
pub(super) type Object<'a> = BTreeMap<String, &'a RawValue>;

/// Parses an object; `what` names it in errors, which never quote a value.
pub(super) fn object<'a>(text: &'a str, what: &str) -> Result<Object<'a>, ApiError> {
    if !is_object(text) {
        return Err(refused(format!("failed to parse JSON input: {what} must be an object")));
    }
    let mut reader = serde_json::Deserializer::from_str(text);
    let parsed = reader.deserialize_map(Limited).and_then(|fields| reader.end().map(|()| fields));
    parsed.map_err(|error| {
        refused(if error.is_data() {
            format!("{what} has more than {KEYS_MAX} keys; split it over several paths")
        } else {
            format!("failed to parse JSON input: {error}")
        })
    })
}

pub(super) fn is_object(text: &str) -> bool {
    text.trim_start().starts_with('{')
}

pub(super) fn is_null(value: &RawValue) -> bool {
    value.get() == "null"
}

/// The names in an object, down to a number of levels, with null in place of every other value.
pub(super) fn subkeys(text: &str, levels: u32) -> Value {
    let levels = levels.min(SUBKEYS_DEPTH_MAX);
    if levels == 0 || !is_object(text) {
        return Value::Null;
    }
    let fields: Object<'_> = serde_json::from_str(text).unwrap_or_default();
    if fields.is_empty() {
        return Value::Null;
    }
    let names = fields.into_iter().map(|(name, value)| (name, subkeys(value.get(), levels - 1)));
    Value::Object(names.collect())
}

struct Limited;

impl<'a> Visitor<'a> for Limited {
    type Value = Object<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Object::new();
        while let Some((name, value)) = map.next_entry()? {
            fields.insert(name, value);
            if fields.len() > KEYS_MAX {
                return Err(A::Error::invalid_length(fields.len(), &self));
            }
        }
        Ok(fields)
    }
}

/// A value as its variable stores it: the content of a string, or the JSON text of anything else.
pub(super) struct Stored {
    pub(super) bytes: Secret,
    pub(super) is_json: bool,
}

impl Stored {
    /// `None` for a string with half of a surrogate pair.
    pub(super) fn new(value: &RawValue) -> Option<Self> {
        let text = value.get();
        Some(match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(content) => {
                let bytes = std::mem::take(&mut *unescape(content)?).into_bytes();
                Self { bytes: Secret::new(bytes), is_json: false }
            }
            None => Self { bytes: Secret::new(text.into()), is_json: true },
        })
    }

    /// The result of a JSON merge patch (RFC 7386) that is an object.
    pub(super) fn merged(target: &str, patch: &RawValue) -> Result<Self, ApiError> {
        // The result is never longer, so the buffer does not move.
        let mut bytes = Zeroizing::new(Vec::with_capacity(target.len() + patch.get().len()));
        merge(target, patch.get(), 0, &mut bytes)?;
        Ok(Self { bytes: Secret::new(std::mem::take(&mut *bytes)), is_json: true })
    }
}

fn merge(target: &str, patch: &str, depth: usize, out: &mut Vec<u8>) -> Result<(), ApiError> {
    if !is_object(patch) {
        out.extend_from_slice(patch.as_bytes());
        return Ok(());
    }
    if depth == PATCH_DEPTH_MAX {
        return Err(refused(format!(
            "the patch has more than {PATCH_DEPTH_MAX} levels of objects; replace the secret with PUT instead"
        )));
    }
    let target = object(if is_object(target) { target } else { "{}" }, "a patched value")?;
    let patch = object(patch, "a patched value")?;
    let kept = target.keys().filter(|name| !patch.contains_key(*name));
    let patched = patch.iter().filter(|(_, value)| !is_null(value)).map(|(name, _)| name);
    out.push(b'{');
    for (at, name) in kept.chain(patched).enumerate() {
        out.extend((at > 0).then_some(b','));
        serde_json::to_writer(&mut *out, name)
            .map_err(|error| ApiError::Internal(error.to_string()))?;
        out.push(b':');
        let before = target.get(name).map_or("", |value| value.get());
        match patch.get(name) {
            Some(value) => merge(before, value.get(), depth + 1, out)?,
            None => out.extend_from_slice(before.as_bytes()),
        }
    }
    out.push(b'}');
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn strings_are_unescaped_as_by_serde(
            text in r#""([auü]|\\[bfnrt"\\/]|\\?u(00e9|d83d|DE00|0000)|\\ud83d\\ude00){0,6}""#,
        ) {
            let stored = Stored::new(serde_json::from_str(&text).unwrap());
            let expected = serde_json::from_str(&text).map(String::into_bytes).ok();
            assert_eq!(stored.map(|one| one.bytes.expose_secret().to_vec()), expected);
        }
    }
}
