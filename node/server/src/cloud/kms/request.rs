//! The requests of all key management services: JSON that contains a key, in both directions.

use std::io;
use std::path::Path;

use base64::Engine as _;
use base64::engine::GeneralPurpose;
use bytes::Bytes;
use conclave_operations::PrivateText;
use conclave_outbound::client::server_call::ServerCall;
use conclave_storage::seal::Secret;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::{Zeroize, Zeroizing};

use crate::cloud::error::{no_response, rejection};
use crate::cloud::transport::Transport;

/// More than any body needs, so that a growing buffer leaves no copy.
const BODY_BYTES: usize = 32 << 10;
const TOKEN_BYTES_MAX: u64 = 16 << 10;

/// A POST request with a JSON body.
pub(super) fn post(
    server: &Transport,
    resource: &str,
    body: &impl Serialize,
) -> io::Result<ServerCall> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(BODY_BYTES));
    serde_json::to_writer(&mut *bytes, body)?;
    let mut call = server.request(Method::POST, resource, Bytes::from_owner(bytes));
    set_header(&mut call, CONTENT_TYPE.as_str(), "application/json")?;
    Ok(call)
}

pub(super) fn set_header(call: &mut ServerCall, name: &'static str, value: &str) -> io::Result<()> {
    let invalid =
        |_| io::Error::other(format!("the value for the header {name} has invalid characters"));
    let mut value = HeaderValue::from_str(value).map_err(invalid)?;
    value.set_sensitive(true);
    call.headers.insert(name, value);
    Ok(())
}

pub(super) fn set_bearer(call: &mut ServerCall, token: &str) -> io::Result<()> {
    set_header(call, "authorization", &Zeroizing::new(["Bearer ", token].concat()))
}

pub(super) async fn send<T: DeserializeOwned>(
    server: &Transport,
    call: ServerCall,
) -> io::Result<T> {
    parse(exchange(server, call).await?, rejection)
}

/// Returns the response, whatever its status.
pub(super) async fn exchange(
    server: &Transport,
    call: ServerCall,
) -> io::Result<(StatusCode, Bytes)> {
    let response = server.send(call).await.map_err(|error| no_response(&error))?;
    let status = response.status();
    Ok((status, response.into_body().bytes().await.map_err(|error| no_response(&error))?))
}

/// `describe` turns a response with another status than success into an error.
pub(super) fn parse<T: DeserializeOwned>(
    (status, body): (StatusCode, Bytes),
    describe: fn(StatusCode, &str) -> io::Error,
) -> io::Result<T> {
    if !status.is_success() {
        return Err(describe(status, &String::from_utf8_lossy(&body)));
    }
    // The parser's error could quote the key.
    let parsed = serde_json::from_slice(&body).map_err(|_| unexpected());
    if let Ok(mut body) = body.try_into_mut() {
        body.zeroize();
    }
    parsed
}

pub(super) fn unexpected() -> io::Error {
    io::Error::other("the response has an unexpected format; check the endpoint")
}

pub(super) fn encode(base64: &GeneralPurpose, key: &Secret) -> PrivateText {
    PrivateText::new(base64.encode(key.expose_secret()))
}

pub(super) fn decode(base64: &GeneralPurpose, text: &str) -> io::Result<Secret> {
    base64.decode(text).map(Secret::new).map_err(|_| unexpected())
}

/// The name of a key from a file or a response, as a part of a URL.
pub(super) fn as_path(name: &str) -> io::Result<&str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte);
    let is_segment = |one: &str| !matches!(one, "" | "." | "..") && one.bytes().all(is_plain);
    if name.split('/').all(is_segment) {
        return Ok(name);
    }
    Err(io::Error::other(format!("{name:.200} is not a valid name of a key")))
}

/// Reads a token that a platform or an agent replaces regularly, and whose mode the operator may not control.
pub(super) fn read_token(setting: &str, path: &Path) -> io::Result<PrivateText> {
    let read = || {
        let mut bytes = Zeroizing::new(Vec::with_capacity(BODY_BYTES));
        io::copy(
            &mut io::Read::take(std::fs::File::open(path)?, TOKEN_BYTES_MAX + 1),
            &mut *bytes,
        )?;
        let text = conclave_domain::types::text::setting(&bytes)
            .filter(|_| bytes.len() as u64 <= TOKEN_BYTES_MAX);
        let token = text.as_deref().map(|text| text.trim());
        let token = token.filter(|token| !token.is_empty() && !token.contains(char::is_whitespace));
        let invalid = || io::Error::other("expected one line with only the token or secret ID");
        token.map(|token| PrivateText::new(token.to_owned())).ok_or_else(invalid)
    };
    read().map_err(|error: io::Error| {
        io::Error::other(format!("{setting} {}: {error}", path.display()))
    })
}
