//! Reports the fields of a request that its handler has not read: as warnings, or as an error if the
//! client evidently asked for a limit or a protection, or if a write would ignore the whole body.

use http::header::{CONTENT_TYPE, HeaderValue, WARNING};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::request::response::ApiResponse;
use crate::request::route_info::Access;

/// Fields that restrict a change or a credential, in lower case without separators.
const PROTECTIONS: [&str; 17] = [
    "cas",
    "cidr",
    "cidrs",
    "dryrun",
    "expectedversion",
    "expiration",
    "expiresat",
    "maxttl",
    "maxuses",
    "notafter",
    "numuses",
    "permissions",
    "restrictedto",
    "ttl",
    "uses",
    "validate",
    "xvaultwrapttl",
];
/// A protection with at least this many letters is also recognized with one typing error.
const FUZZY_LETTERS_MIN: usize = 6;
/// Most fields that warnings name, and the most characters of each name.
const WARNINGS_MAX: usize = 16;
const NAME_CHARS_MAX: usize = 64;
/// Longest body that is read only to see whether it is blank.
const BLANK_BODY_BYTES_MAX: usize = 64;

impl RequestContext {
    /// Parses a JSON object, and records the fields that `T` does not have.
    pub fn parse_json<T: DeserializeOwned>(&self, text: &[u8]) -> serde_json::Result<T> {
        let mut unknown = Vec::new();
        let mut reader = serde_json::Deserializer::from_slice(text);
        let parsed = serde_ignored::deserialize(&mut reader, |path| {
            if let serde_ignored::Path::Map { parent: serde_ignored::Path::Root, key } = path {
                unknown.push(key);
            }
        })?;
        reader.end()?;
        if !unknown.is_empty() {
            let fields: Map<String, Value> = serde_json::from_slice(text)?;
            for (name, value) in unknown.iter().filter_map(|name| fields.get_key_value(name)) {
                self.unread.add_json(name, value);
            }
        }
        Ok(parsed)
    }

    /// Refuses a write whose body the handler has not read, and otherwise acts as
    /// [`Self::refuse_ignored_protections`]. Everything that changes the state calls this first.
    pub async fn refuse_ignored_input(&mut self) -> Result<(), ApiError> {
        // The length cannot tell: clients send `{}` for nothing, and chunked bodies can be empty.
        if self.route.access == Access::Write
            && !self.take_body(BLANK_BODY_BYTES_MAX).await.is_ok_and(|body| is_blank(&body))
        {
            self.unread.add_body();
        }
        self.refuse_ignored_protections()
    }

    /// Refuses a request with an unread field that looks like a protection, or with a body that is known to be
    /// ignored. Everything that issues a credential calls this first, so a handler must read its fields before that.
    pub fn refuse_ignored_protections(&self) -> Result<(), ApiError> {
        let names = self.unread.to_vec();
        if names.contains(&None) {
            let media_type = self.header(CONTENT_TYPE.as_str()).unwrap_or("none");
            return Err(ApiError::BadRequest(format!(
                "this request does not read its body (Content-Type {}), and ignoring it could \
                 weaken a limit or a protection; remove the body and send parameters in the query, \
                 or correct the Content-Type if the route accepts a body",
                quoted(media_type)
            )));
        }
        let Some(name) = names.iter().flatten().find(|name| is_protection(name)) else {
            return Ok(());
        };
        Err(ApiError::BadRequest(format!(
            "this request does not support the field {}, and ignoring it could weaken a limit or a \
             protection; correct its name or remove it",
            quoted(name)
        )))
    }

    /// Tells the client that a part of its request was not carried out as asked.
    pub fn warn(&mut self, text: impl Into<String>) {
        self.progress.warnings.push(text.into());
    }

    /// The handler's warnings, and one sentence for each unread field.
    pub fn warnings(&self) -> Vec<String> {
        let names = self.unread.to_vec();
        let more = names.len().checked_sub(WARNINGS_MAX).filter(|more| *more > 0);
        let listed = names.iter().take(WARNINGS_MAX).map(|name| match name {
            Some(name) => format!("the field {} was ignored", quoted(name)),
            None => "the request body was ignored".to_owned(),
        });
        let more = more.map(|more| format!("{more} more fields were ignored"));
        self.progress.warnings.iter().cloned().chain(listed).chain(more).collect()
    }

    /// Adds the warnings to a response as `Warning` headers.
    pub fn with_warnings(&self, mut response: ApiResponse) -> ApiResponse {
        let values = self.warnings().into_iter().map(|text| format!("299 - \"{text}\""));
        let values = values.filter_map(|value| HeaderValue::from_bytes(value.as_bytes()).ok());
        response.headers.extend(values.map(|value| (WARNING, value)));
        response
    }
}

/// A name that is safe in a header, a log and a terminal.
pub fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_graphic() && !"\"'\\".contains(c) || c == ' ';
    let shown = name.chars().take(NAME_CHARS_MAX).map(|c| if is_plain(c) { c } else { '?' });
    format!("'{}'", shown.collect::<String>())
}

/// Whether a body asks for nothing.
pub(super) fn is_blank(body: &[u8]) -> bool {
    match body.trim_ascii() {
        b"" | b"null" | b"[]" | b"\"\"" => true,
        [b'{', inside @ .., b'}'] => inside.trim_ascii().is_empty(),
        _ => false,
    }
}

fn is_protection(name: &str) -> bool {
    let letters = name.bytes().filter(u8::is_ascii_alphanumeric);
    let name: Vec<u8> = letters.map(|letter| letter.to_ascii_lowercase()).collect();
    PROTECTIONS.iter().map(|known| known.as_bytes()).any(|known| {
        name == known || known.len() >= FUZZY_LETTERS_MIN && differs_by_one_edit(&name, known)
    })
}

/// Whether one letter is added, removed or replaced, or two adjacent ones are swapped.
fn differs_by_one_edit(one: &[u8], other: &[u8]) -> bool {
    let start = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let (one, other) = (&one[start..], &other[start..]);
    let end = one.iter().rev().zip(other.iter().rev()).take_while(|(a, b)| a == b).count();
    match (&one[..one.len() - end], &other[..other.len() - end]) {
        ([] | [_], [] | [_]) => true,
        ([a, b], [c, d]) => a == d && b == c,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_protections_are_recognized() {
        for name in ["dry_run", "DryRun", "dryrnu", "dry-runs", "expected_verison", "CIDR", "TTL"] {
            assert!(is_protection(name), "{name}");
        }
        for name in ["dc", "ns", "users", "id", "common_name", "wait", "role"] {
            assert!(!is_protection(name), "{name}");
        }
    }
}
