//! A response of the public API, and the exit code and message for an error.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use reqwest::StatusCode;
use reqwest::header::{CONTENT_ENCODING, WARNING};
use zeroize::Zeroizing;

use super::connection::ConnectionError;
use super::retry;
use super::voters::Referral;
use crate::terminal::output::{print_note, with_hint};

/// The encoding in which the server can send binary values in a JSON document.
pub(super) const BASE64: &str = "base64";
/// The header with the log index that a response depends on, or that a request waits for.
pub(super) const INDEX: &str = "x-conclave-index";

/// A response of any status.
pub struct ClientResponse {
    /// The status.
    pub status: StatusCode,
    /// The body.
    pub body: Zeroizing<Vec<u8>>,
    /// Whether the values in it are base64.
    pub is_base64: bool,
    /// Whether a part of the request was not carried out as asked.
    pub(crate) has_warnings: bool,
    /// The index with which a policy load can be undone, if it deleted something.
    pub(crate) undo_index: Option<u64>,
    /// The newest log index that the response depends on.
    pub(crate) index: Option<u64>,
    /// The cluster whose log that index belongs to, if the request named an index.
    pub(crate) cluster: Option<String>,
    /// The time since the node was last in sync with its leader, if the route reports it.
    pub(crate) stale_ms: Option<u64>,
    /// The validator for a conditional request.
    pub(crate) etag: Option<String>,
    /// Why the node is unavailable. Earlier releases send no body with it.
    pub(super) reason: Option<String>,
    /// Present if a follower has refused a write.
    pub(super) referral: Option<Referral>,
    /// The minimum pause before the next attempt, if the response is a temporary error.
    pub(super) retry_after: Option<Duration>,
}

impl ClientResponse {
    /// Reads a whole response, and prints its warnings.
    pub(crate) async fn read(mut response: reqwest::Response) -> Result<Self, ConnectionError> {
        let status = response.status();
        let retry_after = retry::pause_after(status, response.headers());
        let header = |name: &str| response.headers().get(name)?.to_str().ok();
        let is_base64 = header(CONTENT_ENCODING.as_str()) == Some(BASE64);
        let reason = header(retry::REASON).map(str::to_owned);
        let undo_index = header("x-conclave-undo").and_then(|index| index.parse().ok());
        let index = header(INDEX).and_then(|index| index.parse().ok());
        let cluster = header("x-conclave-cluster").map(str::to_owned);
        let stale_ms = header("x-conclave-stale-ms").and_then(|text| text.parse().ok());
        let etag = header("etag").map(str::to_owned);
        for warning in response
            .headers()
            .get_all(WARNING)
            .iter()
            .filter_map(|value| warning_text(value.to_str().ok()?))
        {
            print_note(format_args!("Warning: {warning}"));
        }
        let has_warnings = response.headers().contains_key(WARNING);
        let headers = std::mem::take(response.headers_mut());
        let body = response.bytes().await?;
        Ok(Self {
            status,
            body: Zeroizing::new(body.to_vec()),
            is_base64,
            has_warnings,
            undo_index,
            index,
            cluster,
            stale_ms,
            etag,
            reason,
            referral: Referral::read(status, &headers, &body),
            retry_after,
        })
    }

    /// Returns the body of a successful response.
    ///
    /// # Errors
    /// Any other status, with the server's message.
    pub fn success(self) -> Result<Zeroizing<Vec<u8>>, Failure> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        Err(self.to_failure())
    }

    /// This response as a failure with the server's message.
    pub fn to_failure(&self) -> Failure {
        let body = String::from_utf8_lossy(&self.body);
        let text = if body.trim().is_empty() { self.reason.as_deref() } else { None };
        let failure = failure_from_response(self.status, text.unwrap_or(&body));
        match &self.referral {
            Some(referral) => with_hint(&failure, referral.explanation()),
            None => failure,
        }
    }

    /// Line and column of the error in a refused policy.
    pub fn error_position(&self) -> Option<(u64, u64)> {
        let document: serde_json::Value = serde_json::from_slice(&self.body).ok()?;
        parse_position(&document["error"])
    }
}

/// Parses the JSON document in a successful response.
///
/// # Errors
/// When it is not such a document.
pub fn parse_response<'a, T: serde::Deserialize<'a>>(body: &'a [u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).context(Exit::Failed, "invalid response from the server")
}

/// Converts a body to text.
pub(crate) fn body_text(body: &[u8]) -> Result<Zeroizing<String>, Failure> {
    match std::str::from_utf8(body) {
        Ok(text) => Ok(Zeroizing::new(text.to_owned())),
        Err(_) => Err(Failure::new(Exit::Failed, "the server's response is not UTF-8 text")),
    }
}

/// The quoted text of a `Warning` header.
fn warning_text(header: &str) -> Option<&str> {
    header.split_once('"')?.1.strip_suffix('"')
}

/// Turns an error response into an exit code and a one-line message. It begins with the cause, and ends with the
/// HTTP status and Conjur's error code, which the manual's tables list.
fn failure_from_response(status: StatusCode, body: &str) -> Failure {
    let exit = match status {
        StatusCode::UNAUTHORIZED => Exit::Unauthenticated,
        StatusCode::FORBIDDEN => Exit::Forbidden,
        StatusCode::NOT_FOUND => Exit::NotFound,
        StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT
        | StatusCode::TOO_MANY_REQUESTS
        | StatusCode::BAD_GATEWAY
        | StatusCode::INSUFFICIENT_STORAGE => Exit::Unavailable,
        status if status.is_client_error() => Exit::Refused,
        _ => Exit::Failed,
    };
    let document = serde_json::from_str::<serde_json::Value>(body).ok();
    let error = document.as_ref().and_then(|document| document.get("error"));
    // The other forms are those of Vault's API and of Conjur's v2 API.
    let message = ["/error/message", "/errors/0", "/message"]
        .iter()
        .find_map(|field| document.as_ref()?.pointer(field)?.as_str());
    let (code, cause) = split_code(message.unwrap_or(body).trim());
    let cause = cause.strip_suffix('.').filter(|_| code.is_some()).unwrap_or(cause);
    let is_blank = cause.is_empty() || Some(cause) == status.canonical_reason();
    let mut text = if is_blank { general_cause(exit) } else { cause }.to_owned();
    if let Some((line, column)) = error.and_then(parse_position) {
        text.extend([" (line ", &line.to_string(), ", column ", &column.to_string(), ")"]);
    }
    text.extend([" (", &status.to_string()]);
    text.extend(code.into_iter().flat_map(|code| [", ", code]).chain([")"]));
    if exit == Exit::Unauthenticated {
        text.push_str("; run `conclave login`");
    } else if status == StatusCode::BAD_GATEWAY && body.trim().is_empty() {
        text.push_str(
            ". A request to an upstream service, such as an LDAP directory, failed; check that \
             the service is reachable, or ask an administrator to run `conclave authenticator try`",
        );
    }
    Failure::new(exit, text)
}

/// Separates a leading error code of Conjur, such as `CONJ00076E`, from the rest of a message.
fn split_code(message: &str) -> (Option<&str>, &str) {
    let (first, rest) = message.split_once(' ').unwrap_or((message, ""));
    let is_code = first.len() == "CONJ00000E".len() && first.starts_with("CONJ0");
    if is_code { (Some(first), rest) } else { (None, message) }
}

/// The cause of an error whose response states none.
fn general_cause(exit: Exit) -> &'static str {
    let causes = [
        (Exit::Unauthenticated, "you are not logged in, or your login has expired"),
        (Exit::Forbidden, "you lack the privilege for this request"),
        (Exit::NotFound, "the resource does not exist or is not visible to you"),
        (Exit::Unavailable, "the server cannot handle the request at the moment"),
        (Exit::Refused, "the server rejected the request"),
    ];
    let cause = causes.into_iter().find(|(code, _)| *code == exit);
    cause.map_or("the server failed to handle the request", |(_, cause)| cause)
}

/// Line and column in the `error` object of a refused policy.
fn parse_position(error: &serde_json::Value) -> Option<(u64, u64)> {
    let position = error.get("innererror")?;
    Some((position.get("line")?.as_u64()?, position.get("column")?.as_u64()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_contains_status_message_and_position() {
        let body = r#"{"error":{"code":"policy_invalid","message":"no such tag",
            "innererror":{"line":3,"column":5}}}"#;
        let failure = failure_from_response(StatusCode::UNPROCESSABLE_ENTITY, body);
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(failure.message, "no such tag (line 3, column 5) (422 Unprocessable Entity)");
        assert_eq!(failure_from_response(StatusCode::NOT_FOUND, "").exit, Exit::NotFound);
    }

    #[test]
    fn upstream_error_has_a_remedy() {
        assert!(failure_from_response(StatusCode::BAD_GATEWAY, "").message.contains("LDAP"));
        let status = StatusCode::METHOD_NOT_ALLOWED;
        assert!(!failure_from_response(status, "").message.contains("LDAP"));
    }
}
