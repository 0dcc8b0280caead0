//! A request to the public API.

use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use zeroize::Zeroizing;

use super::retry::Retry;

/// Everything but the unreserved characters is escaped, slashes too.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// Default time limit of a request.
const DEADLINE: Duration = Duration::from_secs(30);

/// Percent-encodes one segment of a path.
pub fn escape_segment(text: &str) -> String {
    utf8_percent_encode(text, SEGMENT).to_string()
}

/// Builder for one request.
#[derive(Clone)]
pub struct ClientRequest {
    pub(super) method: Method,
    /// Path and query, escaped.
    pub(super) target: String,
    pub(super) body: Option<(&'static str, Zeroizing<Vec<u8>>)>,
    pub(super) media_type: Option<&'static str>,
    pub(super) accepts_base64: bool,
    pub(super) prints_warnings: bool,
    pub(super) timeout: Duration,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) retry: Retry,
    /// The log index at which the first attempt of a policy load began.
    pub(super) retry_since: Option<u64>,
}

impl ClientRequest {
    /// Starts a request to a path whose segments are escaped already; see [`escape_segment`].
    pub fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            retry: if method.is_safe() { Retry::Always } else { Retry::UnlessSent },
            retry_since: None,
            headers: Vec::new(),
            method,
            target: path.into(),
            body: None,
            media_type: None,
            accepts_base64: false,
            prints_warnings: true,
            timeout: DEADLINE,
        }
    }

    /// Adds a query parameter.
    #[must_use]
    pub fn query(mut self, name: &str, value: &str) -> Self {
        self.target.push(if self.target.contains('?') { '&' } else { '?' });
        self.target.extend([&escape_segment(name), "=", &escape_segment(value)]);
        self
    }

    /// Adds a query parameter if there is a value.
    #[must_use]
    pub fn query_opt(self, name: &str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, &value.to_string()),
            None => self,
        }
    }

    /// Sends these bytes as the body.
    #[must_use]
    pub fn bytes(self, bytes: Zeroizing<Vec<u8>>) -> Self {
        self.body("text/plain", bytes)
    }

    /// Sets a body of this media type.
    #[must_use]
    pub fn body(mut self, media_type: &'static str, bytes: Zeroizing<Vec<u8>>) -> Self {
        self.body = Some((media_type, bytes));
        self
    }

    /// Sets a JSON body, which may contain secrets.
    pub(crate) fn json(self, value: &impl serde::Serialize) -> Result<Self, Failure> {
        // Large enough that growing leaves no copy behind.
        let mut body = Zeroizing::new(Vec::with_capacity(16 << 10));
        serde_json::to_writer(&mut *body, value)
            .context(Exit::Failed, "cannot encode the request")?;
        Ok(self.body("application/json", body))
    }

    /// Sends these fields as a URL-encoded form.
    #[must_use]
    pub fn form(mut self, fields: &[(&str, &str)]) -> Self {
        let mut text = Zeroizing::new(Vec::new());
        for (name, value) in fields {
            if !text.is_empty() {
                text.push(b'&');
            }
            for part in [escape_segment(name).as_str(), "=", escape_segment(value).as_str()] {
                text.extend_from_slice(part.as_bytes());
            }
        }
        self.body = Some(("application/x-www-form-urlencoded", text));
        self
    }

    /// Adds a header.
    #[must_use]
    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    /// Changes when the request may be sent again.
    #[must_use]
    pub(crate) fn retry(mut self, retry: Retry) -> Self {
        self.retry = retry;
        self
    }

    /// Changes the time limit of the request.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Allows the server to send values as base64, which binary values need.
    #[must_use]
    pub fn accepts_base64(mut self) -> Self {
        self.accepts_base64 = true;
        self
    }

    /// Ignores the `Warning` headers, for a caller that reports the same warnings from the body.
    #[must_use]
    pub(crate) fn without_printed_warnings(mut self) -> Self {
        self.prints_warnings = false;
        self
    }

    /// Sends a content type without a body, for routes that choose the format of the response by it.
    #[must_use]
    pub fn media_type(mut self, media_type: &'static str) -> Self {
        self.media_type = Some(media_type);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slashes_in_ids_are_escaped() {
        assert_eq!(escape_segment("app/db pass+1"), "app%2Fdb%20pass%2B1");
    }
}
