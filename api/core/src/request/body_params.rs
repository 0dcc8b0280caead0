//! Reads parameters from a request body: a form, or a JSON object treated like a form. They
//! override those in the query.

use conclave_domain::types::text;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use serde_json::Value;

use crate::error::ApiError;
use crate::request::context::RequestContext;
use crate::request::ignored::is_blank;
use crate::wire::query::{PARAMETERS_MAX, Query};

/// Deepest nesting to read; none of our parameters is deeper.
const DEPTH_MAX: usize = 4;
/// Longest name of a parameter, including the names of the objects around it. Each item of an array
/// repeats the name, so without this limit memory would grow with the square of the body's size.
const NAME_BYTES_MAX: usize = 1024;

impl RequestContext {
    /// The parameters of query and body. Bodies of other media types have none.
    pub async fn take_params(&mut self) -> Result<Query, ApiError> {
        let media_type = self.header(CONTENT_TYPE.as_str()).unwrap_or_default();
        let media_type = media_type.split(';').next().unwrap_or_default().trim();
        let media_type = media_type.to_ascii_lowercase();
        let body = self.take_body(self.services.settings().body_bytes_max).await?;
        let malformed = || ApiError::Empty(StatusCode::BAD_REQUEST);
        let text = || text::decode(&body).map_err(|_not_text| malformed());
        // curl labels JSON as a form unless it is told otherwise, and as a form it has no usable field.
        let is_json = body.trim_ascii_start().starts_with(b"{");
        // An invalid media type counts as none.
        let sent = match media_type.as_str() {
            "application/json" if body.iter().all(u8::is_ascii_whitespace) => Query::default(),
            "application/json" => {
                let value: Value =
                    serde_json::from_str(&text()?).map_err(|_no_json| malformed())?;
                if !value.is_object() {
                    return Err(malformed());
                }
                let mut pairs = Vec::new();
                flatten("", &value, 0, &mut pairs)?;
                Query::from_pairs(pairs)
            }
            "" | "application/x-www-form-urlencoded" if !is_json => Query::parse(&text()?),
            other if is_json || other.contains('/') => {
                if !is_blank(&body) {
                    self.unread.add_body();
                }
                Query::default()
            }
            _ => Query::parse(&text()?),
        };
        sent.check_size().map_err(ApiError::BadRequest)?;
        Ok(sent.merged_over(&self.query))
    }
}

/// Adds the fields of a JSON value to a list of form parameters.
pub fn flatten(
    name: &str,
    value: &Value,
    depth: usize,
    pairs: &mut Vec<(String, String)>,
) -> Result<(), ApiError> {
    if name.len() > NAME_BYTES_MAX {
        let start = &name[..name.floor_char_boundary(32)];
        return Err(ApiError::BadRequest(format!(
            "the name of the field that starts with {start:?} is {} bytes long; \
             shorten it to at most {NAME_BYTES_MAX} bytes",
            name.len()
        )));
    }
    let text = match value {
        Value::Null => return Ok(()),
        Value::Bool(flag) => flag.to_string(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(_) | Value::Object(_) if depth >= DEPTH_MAX => return Ok(()),
        Value::Array(items) => {
            let name = format!("{name}[]");
            return items.iter().try_for_each(|item| flatten(&name, item, depth + 1, pairs));
        }
        Value::Object(fields) => {
            return fields.iter().try_for_each(|(key, field)| {
                let name = if depth == 0 { key.clone() } else { format!("{name}[{key}]") };
                flatten(&name, field, depth + 1, pairs)
            });
        }
    };
    if pairs.len() == PARAMETERS_MAX {
        return Err(ApiError::BadRequest(format!(
            "the request body exceeds the limit of {PARAMETERS_MAX} values at the field {name:?}; \
             send fewer values"
        )));
    }
    pairs.push((name.to_owned(), text));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_objects_are_read_as_forms() {
        let value = serde_json::json!({
            "cidr": ["10.0.0.0/8", "::1"], "count": 2, "annotations": {"a/b": "c"}, "no": null,
        });
        let mut pairs = Vec::new();
        flatten("", &value, 0, &mut pairs).unwrap();
        let params =
            Query::from_pairs(pairs).merged_over(&Query::parse("count=1&cidr=1.1.1.1&keep=me"));
        assert_eq!(params.values("cidr").collect::<Vec<_>>(), ["10.0.0.0/8", "::1"]);
        assert_eq!(params.value("count"), Some("2"));
        assert_eq!(params.value("annotations[a/b]"), Some("c"));
        assert_eq!(params.value("keep"), Some("me"));
        assert!(!params.has("no"));
    }
}
