//! The form of operations on the admin socket. A request is one line of JSON with the name of its operation in the
//! field `ask`, and a response is one JSON object with a name in the field `answer`.
//!
//! The two ends can be of different versions, so both ignore fields that they do not know.

use conclave_api_types::operator::Refusal;
use serde::de::Error as _;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use zeroize::Zeroizing;

use crate::spec::{Operation, Spec};
use crate::table::{ListCertificates, RenewCertificate};

const REFUSED: &str = "refused";
/// The name of a renewal's response if it has `prepared`.
const ROOT_PREPARED: &str = "root-prepared";
/// The list of certificates has one name over HTTPS, and another one here.
const CERTIFICATES: (&str, &str) = ("certificates", "rows");

/// JSON that may contain a secret.
pub type Bytes = Zeroizing<Vec<u8>>;

/// Encodes a value without leaving copies of a key in memory that has been outgrown.
pub fn to_bytes(value: &impl Serialize) -> serde_json::Result<Bytes> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(64 << 10));
    serde_json::to_writer(&mut *bytes, value)?;
    Ok(bytes)
}

/// The line of a request.
pub fn encode_request<O: Operation>(request: &O) -> serde_json::Result<Bytes> {
    let mut line = with_name("ask", O::SPEC.name, &to_bytes(request)?);
    line.push(b'\n');
    Ok(line)
}

/// The name of the operation in a request. The operation itself is parsed from the same line.
pub fn name_in(line: &[u8]) -> serde_json::Result<String> {
    #[derive(Deserialize)]
    struct Named {
        ask: String,
    }
    serde_json::from_slice::<Named>(line).map(|named| named.ask)
}

/// A response, from its plain JSON.
pub fn encode_response(spec: &Spec, body: &[u8]) -> serde_json::Result<Bytes> {
    if !has_own_form(spec) {
        return Ok(with_name("answer", spec.answer, body));
    }
    let mut fields: Map<String, Value> = serde_json::from_slice(body)?;
    rename(&mut fields, CERTIFICATES.0, CERTIFICATES.1);
    let is_prepared = fields.get("prepared") == Some(&Value::Bool(true));
    Ok(with_name(
        "answer",
        if is_prepared { ROOT_PREPARED } else { spec.answer },
        &to_bytes(&fields)?,
    ))
}

/// The response to a request that has failed.
pub fn encode_refusal(refusal: &Refusal) -> serde_json::Result<Bytes> {
    Ok(with_name("answer", REFUSED, &to_bytes(refusal)?))
}

/// The refusal in a response, if it is one.
pub fn refusal_in(response: &[u8]) -> serde_json::Result<Option<Refusal>> {
    (answer_in(response)? == REFUSED).then(|| serde_json::from_slice(response)).transpose()
}

/// Parses a response that is not a refusal.
pub fn decode_response<O: Operation>(response: &[u8]) -> serde_json::Result<O::Response> {
    let answer = answer_in(response)?;
    if answer != O::SPEC.answer && answer != ROOT_PREPARED {
        return Err(serde_json::Error::custom(format_args!("unexpected response {answer:?}")));
    }
    if !has_own_form(&O::SPEC) {
        return serde_json::from_slice(response);
    }
    let mut fields: Map<String, Value> = serde_json::from_slice(response)?;
    rename(&mut fields, CERTIFICATES.1, CERTIFICATES.0);
    fields.insert("prepared".to_owned(), (answer == ROOT_PREPARED).into());
    serde_json::from_value(fields.into())
}

fn has_own_form(spec: &Spec) -> bool {
    [ListCertificates::SPEC.name, RenewCertificate::SPEC.name].contains(&spec.name)
}

fn rename(fields: &mut Map<String, Value>, from: &str, to: &str) {
    if let Some(value) = fields.remove(from) {
        fields.insert(to.to_owned(), value);
    }
}

fn answer_in(response: &[u8]) -> serde_json::Result<String> {
    #[derive(Deserialize)]
    struct Named {
        answer: String,
    }
    serde_json::from_slice::<Named>(response).map(|named| named.answer)
}

/// Inserts a first field into a compact JSON object.
fn with_name(field: &str, name: &str, object: &[u8]) -> Bytes {
    let start = format!("{{\"{field}\":\"{name}\"{}", if object == b"{}" { "" } else { "," });
    // With room for the end of the line.
    let mut bytes = Zeroizing::new(Vec::with_capacity(start.len() + object.len()));
    bytes.extend_from_slice(start.as_bytes());
    bytes.extend_from_slice(object.get(1..).unwrap_or_default());
    bytes
}
