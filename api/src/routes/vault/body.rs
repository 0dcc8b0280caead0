//! Bodies of Vault's API: fields of requests, and the frame around answers.

use std::time::Duration;

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::json;
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::unread::UnreadFields;
use conclave_domain::types::duration;
use http::header::{CONTENT_TYPE, HeaderValue};
use serde::Serialize;
use serde_json::{Map, Value};
use zeroize::Zeroizing;

/// The type of every JSON response. Some clients refuse one with a `charset`.
pub(crate) const MEDIA_TYPE: HeaderValue = HeaderValue::from_static("application/json");
const FORM: &str = "application/x-www-form-urlencoded";
const BODY_BYTES_MAX: usize = 64 << 10;
/// Asks for response wrapping, which is not supported.
const WRAP_HEADER: &str = "X-Vault-Wrap-TTL";

/// The fields of a request.
pub(crate) struct Fields {
    values: Map<String, Value>,
    unread: UnreadFields,
}

impl Drop for Fields {
    fn drop(&mut self) {
        self.values.values_mut().for_each(json::zeroize_strings);
    }
}

impl From<Map<String, Value>> for Fields {
    fn from(values: Map<String, Value>) -> Self {
        Self { values, unread: UnreadFields::default() }
    }
}

impl Fields {
    /// Reads the body; an empty one has no fields, and neither has `null`.
    pub(super) async fn take(call: &mut RequestContext) -> Result<Self, ApiError> {
        let body = call.take_body(BODY_BYTES_MAX).await?;
        let values: Map<String, Value> = if has_no_fields(&body) {
            Map::new()
        } else {
            let text = conclave_domain::types::text::decode(&body).ok();
            let is_form =
                call.header(CONTENT_TYPE.as_str()).is_some_and(|one| one.starts_with(FORM));
            // curl labels JSON as a form unless it is told otherwise.
            let parsed = text.and_then(|text| match text.trim_start() {
                text if is_form && !text.starts_with(['{', '[']) => Some(form_fields(text)),
                text => serde_json::from_str(text).ok(),
            });
            parsed.ok_or_else(|| {
                refused("failed to parse JSON input: the request body must be an object")
            })?
        };
        let unread = call.unread.clone();
        for (name, value) in &values {
            unread.add_json(name, value);
        }
        note_wrapping(call);
        Ok(Self { values, unread })
    }

    /// A text; numbers and booleans count as theirs.
    pub(super) fn text(&self, name: &str) -> Option<Zeroizing<String>> {
        let text = match self.values.get(name)? {
            Value::String(text) => text.trim().to_owned(),
            Value::Number(number) => number.to_string(),
            Value::Bool(flag) => flag.to_string(),
            Value::Null | Value::Array(_) | Value::Object(_) => return None,
        };
        self.unread.mark_read(name);
        (!text.is_empty()).then(|| Zeroizing::new(text))
    }

    pub(super) fn value(&self, name: &str) -> Option<&Value> {
        self.unread.mark_read(name);
        self.values.get(name).filter(|value| !value.is_null())
    }

    /// A string in which surrounding whitespace counts.
    pub(super) fn password(&mut self, name: &str) -> Option<Zeroizing<Vec<u8>>> {
        self.unread.mark_read(name);
        let Value::String(text) = self.values.remove(name)? else { return None };
        (!text.is_empty()).then(|| Zeroizing::new(text.into_bytes()))
    }

    /// A list, or a text with commas.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let texts: Vec<&str> = match self.values.get(name) {
            Some(Value::String(text)) => text.split(',').collect(),
            Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
            _ => return Vec::new(),
        };
        self.unread.mark_read(name);
        let trimmed = texts.into_iter().map(str::trim).filter(|text| !text.is_empty());
        trimmed.map(str::to_owned).collect()
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.text(name).is_some_and(|text| matches!(text.as_str(), "true" | "1"))
    }

    /// A duration: seconds, or as Go writes them, or days. Zero stands for the default.
    pub(super) fn duration(&self, name: &str) -> Result<Option<Duration>, ApiError> {
        self.text(name).map_or(Ok(None), |text| parse_duration(name, &text))
    }
}

/// Go clients send `null` for a request without fields.
pub(super) fn has_no_fields(body: &[u8]) -> bool {
    matches!(body.trim_ascii(), b"" | b"null")
}

/// As [`Fields::duration`], for any text.
pub(super) fn parse_duration(name: &str, text: &str) -> Result<Option<Duration>, ApiError> {
    to_duration(text).map(|parsed| (!parsed.is_zero()).then_some(parsed)).ok_or_else(|| {
        refused(format!(
            "{name} must be a number of seconds or a duration such as 72h, got {text:?}"
        ))
    })
}

/// Makes no error message, so the text can be a secret.
pub(super) fn to_duration(text: &str) -> Option<Duration> {
    let seconds = text.parse().map(Duration::from_secs).ok();
    let days = || {
        let days: u64 = text.strip_suffix('d')?.parse().ok()?;
        days.checked_mul(86_400).map(Duration::from_secs)
    };
    seconds.or_else(|| duration::parse_go(text)).or_else(days)
}

/// The fields of a form. Repeated ones become a list, as in Vault.
fn form_fields(text: &str) -> Map<String, Value> {
    let mut fields = Map::new();
    for (name, value) in Query::parse(text.trim_end()).iter() {
        if let Some(Value::String(earlier)) = fields.get_mut(name) {
            earlier.extend([",", value]);
        } else {
            fields.insert(name.to_owned(), value.into());
        }
    }
    fields
}

/// The request cannot be done.
pub(super) fn refused(text: impl Into<String>) -> ApiError {
    ApiError::Plain(http::StatusCode::BAD_REQUEST, text.into())
}

/// Records a request for response wrapping, so that it is refused as an ignored protection.
pub(super) fn note_wrapping(call: &RequestContext) {
    if call.header(WRAP_HEADER).is_some_and(|ttl| !ttl.is_empty()) {
        call.unread.add(WRAP_HEADER);
    }
}

/// An answer of the PKI engine with data, which may have secrets.
pub(super) fn answer(call: &RequestContext, data: &Value) -> ApiResponse {
    Frame { mount_type: "pki", ..Frame::default() }.around(call, data)
}

/// An answer to a login.
pub(super) fn login_answer(call: &RequestContext, auth: &Value) -> ApiResponse {
    Frame { auth: Some(auth), ..Frame::default() }.around(call, &())
}

/// What a response says besides its data.
#[derive(Default, Serialize)]
pub(super) struct Frame<'a> {
    pub(super) lease_id: &'a str,
    pub(super) renewable: bool,
    pub(super) lease_duration: u64,
    pub(super) auth: Option<&'a Value>,
    pub(super) mount_type: &'a str,
}

#[derive(Serialize)]
struct Framed<'a, T> {
    request_id: &'a str,
    #[serde(flatten)]
    frame: &'a Frame<'a>,
    data: &'a T,
    wrap_info: (),
    warnings: Option<Vec<String>>,
}

impl Frame<'_> {
    /// A response without secrets whose data is repeated at the top level, where older clients of `sys` look for it.
    pub(super) fn around_and_beside(&self, call: &RequestContext, data: &Value) -> ApiResponse {
        let warnings = Some(call.warnings()).filter(|warnings| !warnings.is_empty());
        let framed =
            Framed { request_id: &call.request_id, frame: self, data, wrap_info: (), warnings };
        let mut document = serde_json::json!(framed);
        if let (Some(top), Some(fields)) = (document.as_object_mut(), data.as_object()) {
            for (name, value) in fields {
                top.entry(name.as_str()).or_insert_with(|| value.clone());
            }
        }
        ApiResponse::json(&document)
    }

    /// The response. The data is copied only into memory that is wiped.
    pub(super) fn around(&self, call: &RequestContext, data: &impl Serialize) -> ApiResponse {
        let warnings = Some(call.warnings()).filter(|warnings| !warnings.is_empty());
        let framed =
            Framed { request_id: &call.request_id, frame: self, data, wrap_info: (), warnings };
        ApiResponse::secret_json(&framed)
    }
}
