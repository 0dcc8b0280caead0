//! Translates the fields of Vault's AWS login into the signed request that `authn-iam` verifies.

use conclave_api_core::error::ApiError;
use conclave_api_core::wire::{base64, json};
use conclave_authn::SignedPost;
use serde_json::{Map, Value};
use zeroize::Zeroizing;

use super::body::{Fields, refused};

const METHOD: &str = "iam_http_request_method";
const URL: &str = "iam_request_url";
const BODY: &str = "iam_request_body";
const HEADERS: &str = "iam_request_headers";

pub(crate) struct SignedRequest {
    pub(super) post: SignedPost,
    /// A JSON object of strings.
    pub(crate) headers: Zeroizing<Vec<u8>>,
}

/// `None` if the fields are those of another login method.
pub(crate) fn signed_request(fields: &Fields) -> Result<Option<SignedRequest>, ApiError> {
    let Some(headers) = fields.value(HEADERS) else { return Ok(None) };
    if fields.text(METHOD).is_none_or(|method| *method != "POST") {
        return Err(refused(format!("{METHOD} must be POST; sign a POST request to STS")));
    }
    let decoded = |name: &str| {
        let bytes = fields.text(name).and_then(|text| base64::decode_lenient(text.as_bytes()));
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        text.ok_or_else(|| refused(format!("{name} is missing or is not base64-encoded text")))
    };
    let url = decoded(URL)?;
    let host = url.strip_prefix("https://").map(|rest| rest.trim_end_matches('/'));
    let host = host.filter(|host| !host.contains(['/', '?'])).ok_or_else(|| {
        refused(format!(
            "{URL} must be an STS endpoint without a path, such as https://sts.amazonaws.com/"
        ))
    })?;
    let post = SignedPost::new(&decoded(BODY)?)
        .ok_or_else(|| refused(format!("{BODY} must be a GetCallerIdentity request")))?;
    let headers = flatten(headers, host).ok_or_else(|| {
        refused(format!(
            "{HEADERS} must be a JSON object with one value for each header, and its Host must be that of {URL}"
        ))
    })?;
    Ok(Some(SignedRequest { post, headers }))
}

/// Clients send an object, its text, or that text in base64. Go's clients put each value in an array, and omit `Host`.
fn flatten(field: &Value, host: &str) -> Option<Zeroizing<Vec<u8>>> {
    let mut headers = match field {
        Value::String(text) if text.trim_start().starts_with('{') => {
            serde_json::from_str(text).ok()?
        }
        Value::String(text) => {
            serde_json::from_slice(&Zeroizing::new(base64::decode_lenient(text.as_bytes())?))
                .ok()?
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
            field.clone()
        }
    };
    let flat = headers.as_object_mut().and_then(|headers| flatten_object(headers, host));
    json::zeroize_strings(&mut headers);
    flat
}

fn flatten_object(headers: &mut Map<String, Value>, host: &str) -> Option<Zeroizing<Vec<u8>>> {
    for value in headers.values_mut() {
        if let Some([only]) = value.as_array_mut().map(Vec::as_mut_slice) {
            *value = only.take();
        }
        if value.is_number() {
            *value = value.to_string().into();
        }
    }
    match headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("host")) {
        Some((_, named)) if named != host => return None,
        Some(_) => {}
        None => drop(headers.insert("host".to_owned(), host.into())),
    }
    headers.values().all(Value::is_string).then(|| Zeroizing::new(json::to_vec(headers)))
}
