//! Reads the values of many variables, in as few requests as possible.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use conclave_common::exit::{Exit, Failure};
use reqwest::Method;
use serde_json::{Map, Value, json};
use zeroize::Zeroizing;

use crate::api::{
    Caller, ClientRequest, ClientResponse, HttpsClient, Token, escape_segment, parse_response,
};

/// The value of a variable.
pub(crate) type Secret = Zeroizing<Vec<u8>>;

/// Most ids that a server accepts in one request.
const BATCH_IDS_MAX: usize = 1000;
/// Maximum total length of the ids in one request; proxies limit the length of URLs.
const BATCH_BYTES_MAX: usize = 7000;

/// The values of variables by their full ids: as text, or as `{"base64": …}` for binary values.
///
/// # Errors
/// When the server refuses one of them.
pub(crate) async fn values(
    api: &HttpsClient,
    token: &Token,
    ids: &[String],
) -> Result<Map<String, Value>, Failure> {
    let mut values = Map::new();
    for request in requests(api.account(), ids) {
        let response = api.send(Caller::Token(token), request).await?;
        values.extend(decode(response)?.into_iter().map(|(id, value)| (id, to_json(&value))));
    }
    Ok(values)
}

/// The requests that together read these variables.
pub(crate) fn requests(account: &str, ids: &[impl AsRef<str>]) -> Vec<ClientRequest> {
    let full = ids.iter().map(|id| escape_segment(&format!("{account}:variable:{}", id.as_ref())));
    let request = |list| {
        ClientRequest::new(Method::GET, format!("/secrets?variable_ids={list}")).accepts_base64()
    };
    batch_ids(full).into_iter().map(request).collect()
}

/// The values in a response, by their full IDs.
pub(crate) fn decode(response: ClientResponse) -> Result<BTreeMap<String, Secret>, Failure> {
    let is_base64 = response.is_base64;
    let document: BTreeMap<String, String> = parse_response(&response.success()?)?;
    let values = document.into_iter().map(|(id, text)| {
        let value = text.into_bytes().into();
        Ok((id, if is_base64 { decode_base64(value)? } else { value }))
    });
    values.collect()
}

/// Joins escaped ids to comma lists that each fit into one request.
fn batch_ids(ids: impl Iterator<Item = String>) -> Vec<String> {
    let mut lists: Vec<String> = Vec::new();
    let mut count = 0;
    for id in ids {
        match lists.last_mut() {
            Some(list) if count < BATCH_IDS_MAX && list.len() + id.len() < BATCH_BYTES_MAX => {
                list.extend([id.as_str(), ","]);
                count += 1;
            }
            _ => {
                lists.push(id + ",");
                count = 1;
            }
        }
    }
    for list in &mut lists {
        // A comma at the end tells the server that escaped commas are part of ids.
        if !list.contains("%2C") {
            list.pop();
        }
    }
    lists
}

/// Decodes a value from base64, which may contain line breaks.
fn decode_base64(mut encoded: Secret) -> Result<Secret, Failure> {
    encoded.retain(|byte| !byte.is_ascii_whitespace());
    let decoded = STANDARD.decode(&encoded).map(Zeroizing::new);
    decoded
        .map_err(|_| Failure::new(Exit::Failed, "the server sent a value that is not valid base64"))
}

fn to_json(value: &[u8]) -> Value {
    str::from_utf8(value).map_or_else(|_| json!({ "base64": STANDARD.encode(value) }), Value::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_batches_respect_count_and_size_limits() {
        let lists_of = |ids: usize, length: usize| batch_ids((0..ids).map(|_| "x".repeat(length)));
        assert_eq!(lists_of(3, 2), ["xx,xx,xx"]);
        let many = lists_of(2500, 3);
        let counts: Vec<usize> = many.iter().map(|list| list.split(',').count()).collect();
        assert_eq!(counts, [1000, 1000, 500]);
        let long = lists_of(1000, 120);
        assert!(long.iter().all(|list| list.len() <= BATCH_BYTES_MAX));
        assert_eq!(long.iter().map(|list| list.split(',').count()).sum::<usize>(), 1000);
        assert_eq!(lists_of(2, 2 * BATCH_BYTES_MAX).len(), 2);
    }

    #[test]
    fn trailing_comma_marks_ids_that_contain_commas() {
        let ids = ["a, b", "c"].map(escape_segment);
        assert_eq!(batch_ids(ids.into_iter()), ["a%2C%20b,c,"]);
    }

    #[test]
    fn base64_values_are_decoded_if_they_are_utf8() {
        let decode_value =
            |text: &[u8]| decode_base64(text.to_vec().into()).map(|value| to_json(&value));
        assert_eq!(decode_value(b"w7xu\nw68=\n").unwrap(), json!("ünï"));
        assert_eq!(decode_value(b"AP8=\n").unwrap(), json!({"base64": "AP8="}));
        assert!(decode_value(b"?").is_err());
    }
}
