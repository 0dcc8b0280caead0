//! Parses and checks the body of issuer requests. As in Conjur, a malformed body is 400 and invalid
//! credentials are 422.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::json::zeroize_strings;
use serde_json::{Map, Value};

use crate::routes::issuers::bad_request;
use crate::routes::issuers::credentials::{Credentials, required_message};

const ID_BYTES_MAX: usize = 60;
const TTL_MIN: u64 = 900;
const TTL_MAX: u64 = 43_200;

/// The fields of the body; missing ones are `None`.
pub(super) struct IssuerRequest {
    pub(super) id: Option<String>,
    pub(super) kind: Option<String>,
    pub(super) max_ttl: Option<u32>,
    pub(super) data: Option<Credentials>,
}

/// Reads a body that may have only the `known` fields. Also returns its digest.
pub(super) async fn read_issuer_request(
    call: &mut RequestContext,
    known: &[&str],
) -> Result<(IssuerRequest, [u8; 32]), ApiError> {
    let body = call.take_body(call.services.settings().body_bytes_max).await?;
    let digest = conclave_domain::types::digest::sha256(&body);
    let Ok(Value::Object(mut object)) = serde_json::from_slice(&body) else {
        return Err(ApiError::Empty(http::StatusCode::BAD_REQUEST));
    };
    let request = parse_issuer_request(&object, known);
    object.values_mut().for_each(zeroize_strings);
    Ok((request?, digest))
}

fn parse_issuer_request(
    object: &Map<String, Value>,
    known: &[&str],
) -> Result<IssuerRequest, ApiError> {
    let id = parse_id(object, known)?;
    let max_ttl = parse_max_ttl(object)?;
    let kind = match object.get("type") {
        None => None,
        Some(Value::String(kind)) => Some(kind.clone()),
        Some(_) => return Err(bad_request("the 'type' parameter must be a string")),
    };
    if object.keys().any(|name| !known.contains(&name.as_str())) {
        let (last, first) = known.split_last().unwrap_or((&"", &[]));
        return Err(bad_request(format!(
            "invalid parameter received in the request body. Only {} and {last} are allowed",
            first.join(", ")
        )));
    }
    let data = match object.get("data") {
        None => None,
        Some(data) => Some(Credentials::parse(data)?),
    };
    Ok(IssuerRequest { id, kind, max_ttl, data })
}

fn parse_id(object: &Map<String, Value>, known: &[&str]) -> Result<Option<String>, ApiError> {
    let id = match object.get("id") {
        _ if !known.contains(&"id") => return Ok(None),
        None => return Ok(None),
        Some(Value::String(id)) => id,
        Some(_) => return Err(bad_request("the 'id' parameter must be a string")),
    };
    if id.len() > ID_BYTES_MAX {
        return Err(bad_request(format!(
            "'id' parameter length exceeded. Limit the length to {ID_BYTES_MAX} characters"
        )));
    }
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '_' | '-');
    if id.is_empty() || !id.chars().all(fits) {
        return Err(bad_request(
            "invalid 'id' parameter. Only the following characters are supported: A-Z, a-z, 0-9, +, \
             -, and _",
        ));
    }
    Ok(Some(id.clone()))
}

fn parse_max_ttl(object: &Map<String, Value>) -> Result<Option<u32>, ApiError> {
    let max_ttl = match object.get("max_ttl") {
        None => return Ok(None),
        Some(max_ttl) => max_ttl.as_u64().filter(|max_ttl| *max_ttl > 0),
    };
    let max_ttl =
        max_ttl.ok_or_else(|| bad_request("the 'max_ttl' parameter must be a positive integer"))?;
    if !(TTL_MIN..=TTL_MAX).contains(&max_ttl) {
        return Err(bad_request(format!(
            "the 'max_ttl' parameter must be a between {TTL_MIN} and {TTL_MAX}"
        )));
    }
    Ok(u32::try_from(max_ttl).ok())
}

/// Requires a field.
pub(super) fn require_field<T>(value: Option<T>, name: &str) -> Result<T, ApiError> {
    value.ok_or_else(|| bad_request(required_message(name)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn reason(body: &Value) -> (u16, String) {
        let known = ["id", "type", "max_ttl", "data"];
        match parse_issuer_request(body.as_object().unwrap(), &known) {
            Ok(_) => (200, String::new()),
            Err(refusal) => (refusal.status().as_u16(), refusal.reason().into_owned()),
        }
    }

    #[test]
    fn invalid_issuer_bodies_are_refused_with_400_or_422() {
        let good =
            json!({"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "a".repeat(40)});
        assert_eq!(reason(&json!({"id": "a+b-c_1", "max_ttl": 900, "data": good})).0, 200);
        for (body, status, part) in [
            (json!({"id": "a b"}), 400, "characters are supported"),
            (json!({"id": "a".repeat(61)}), 400, "length"),
            (json!({"max_ttl": "900"}), 400, "must be a positive integer"),
            (json!({"max_ttl": -1}), 400, "must be a positive integer"),
            (json!({"max_ttl": 899}), 400, "must be a between 900 and 43200"),
            (json!({"max_ttl": 43_201}), 400, "must be a between 900 and 43200"),
            (json!({"x": 1}), 400, "Only id, type, max_ttl and data are allowed"),
            (
                json!({"data": {}}),
                422,
                "access_key_id is a required parameter and must be specified",
            ),
            (
                json!({"data": {"access_key_id": "lower", "secret_access_key": "a".repeat(40)}}),
                422,
                "invalid 'access_key_id' parameter format",
            ),
            (
                json!({"data": {"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "a"}}),
                422,
                "40",
            ),
        ] {
            let (found, text) = reason(&body);
            assert!(found == status && text.contains(part), "{body}: {found} {text}");
        }
    }
}
