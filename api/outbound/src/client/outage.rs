//! Tells an outage of another server from its refusal of a request.
//!
//! An outage is never the client's fault. Logins and dynamic secrets report it with a 5xx status, so clients retry and
//! no failed login is counted.

use http::StatusCode;
use serde_json::Value;

use super::target::OutboundError;
use crate::aws_xml;

/// The error codes with which AWS asks for a retry, also with status 400.
const THROTTLING_CODES: [&str; 4] =
    ["Throttling", "ThrottlingException", "RequestLimitExceeded", "SlowDown"];

/// Why a server could not decide a request. The client is not at fault, and should try again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// There was no connection, or the server returned a server error.
    Failed,
    /// The server is overloaded or limits the rate of requests.
    Busy,
    /// The server did not respond in time.
    TimedOut,
}

impl Outage {
    /// The status with which Conclave reports it. 429 is left to Conclave's own limits.
    pub fn status(self) -> StatusCode {
        match self {
            Self::Failed => StatusCode::BAD_GATEWAY,
            Self::Busy => StatusCode::SERVICE_UNAVAILABLE,
            Self::TimedOut => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

impl OutboundError {
    /// The error that an unsuccessful response stands for.
    pub fn from_response(status: StatusCode, body: &[u8]) -> Self {
        let document: Value = serde_json::from_slice(body).unwrap_or_default();
        // The rest of the body can repeat text that a client has chosen.
        let aws_code = if document.is_null() {
            aws_xml::text(&String::from_utf8_lossy(body), "Code")
        } else {
            document["Error"]["Code"].as_str().map(str::to_owned)
        };
        if aws_code.is_some_and(|code| THROTTLING_CODES.contains(&code.as_str())) {
            return Self::Status(StatusCode::TOO_MANY_REQUESTS);
        }
        match document["error"].as_str().filter(|code| is_oauth_code(code)) {
            Some(code) => Self::OAuth(status, code.to_owned()),
            None => Self::Status(status),
        }
    }

    /// `None` if the server refused the request, or if the configuration or the response is invalid.
    pub fn outage(&self) -> Option<Outage> {
        match self {
            Self::Unreachable(_) => Some(Outage::Failed),
            Self::Timeout(_) => Some(Outage::TimedOut),
            Self::OAuth(_, code) if code == "temporarily_unavailable" => Some(Outage::Busy),
            Self::Status(status) | Self::OAuth(status, _) => match status.as_u16() {
                429 | 503 => Some(Outage::Busy),
                408 | 500.. => Some(Outage::Failed),
                _ => None,
            },
            Self::Url(_)
            | Self::Authorities(_)
            | Self::Forbidden(_)
            | Self::Rehearsal(_)
            | Self::InvalidResponse(_) => None,
        }
    }
}

fn is_oauth_code(code: &str) -> bool {
    code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_status_and_the_error_code_indicate_an_outage() {
        for (status, body, outage) in [
            (400, "<Error><Code>Throttling</Code></Error>", Some(Outage::Busy)),
            (400, r#"{"Error": {"Code": "Throttling"}}"#, Some(Outage::Busy)),
            (400, r#"{"error": "temporarily_unavailable"}"#, Some(Outage::Busy)),
            (429, "[]", Some(Outage::Busy)),
            (500, r#"{"error": "server_error"}"#, Some(Outage::Failed)),
            (408, "", Some(Outage::Failed)),
            (400, r#"{"error": "invalid_grant"}"#, None),
            (403, "<Code>AccessDenied</Code><Message>role/Throttling</Message>", None),
            (403, r#"{"Error": {"Message": "<Code>Throttling</Code>"}}"#, None),
        ] {
            let error = OutboundError::from_response(
                StatusCode::from_u16(status).unwrap(),
                body.as_bytes(),
            );
            assert_eq!(error.outage(), outage, "{status} {body}");
        }
    }
}
