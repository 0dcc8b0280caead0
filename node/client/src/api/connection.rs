//! Classifies and explains the errors of requests that received no response.

use std::error::Error;
use std::{io, iter};

use conclave_common::exit::{Exit, Failure, error_chain};
use rustls::CertificateError;

/// Why a request received no complete response.
pub(crate) struct ConnectionError(reqwest::Error);

impl From<reqwest::Error> for ConnectionError {
    fn from(error: reqwest::Error) -> Self {
        // The path can contain a token.
        Self(error.without_url())
    }
}

impl ConnectionError {
    /// Whether the server may have received the request.
    pub(crate) fn may_be_sent(&self) -> bool {
        !self.0.is_connect()
    }

    /// Whether a restart or a failover can cause this error.
    pub(crate) fn is_temporary(&self) -> bool {
        !self.0.is_builder() && !self.0.is_dns() && self.cause::<rustls::Error>().is_none()
    }

    pub(crate) fn is_invalid_certificate(&self) -> bool {
        matches!(self.cause(), Some(rustls::Error::InvalidCertificate(_)))
    }

    pub(crate) fn is_untrusted(&self) -> bool {
        use CertificateError::{BadSignature, UnknownIssuer};
        matches!(
            self.cause(),
            Some(rustls::Error::InvalidCertificate(UnknownIssuer | BadSignature))
        )
    }

    /// `ca_option` is how the user specifies the CA certificate of the server at `url`.
    pub(crate) fn to_failure(&self, url: &str, ca_option: Option<&str>) -> Failure {
        if self.0.is_builder() {
            return Failure::new(Exit::Usage, format!("invalid request: {}", error_chain(&self.0)));
        }
        let cause = self.causes().last().unwrap_or(&self.0);
        let reason = match self.cause() {
            Some(rustls::Error::InvalidCertificate(error)) => explain_certificate(error, ca_option),
            Some(error) => format!("TLS error: {error}; check that this port serves HTTPS"),
            None if self.0.is_dns() => "the host name cannot be resolved; check the URL".to_owned(),
            None if self.0.is_timeout() => "timed out; check the server and the network".to_owned(),
            None => format!("{cause}; check that the server is running and the URL is correct"),
        };
        let what = if self.may_be_sent() { "no response from" } else { "cannot connect to" };
        Failure::new(Exit::Unavailable, format!("{what} {url}: {reason}"))
    }

    fn cause<E: Error + 'static>(&self) -> Option<&E> {
        self.causes().find_map(<dyn Error>::downcast_ref)
    }

    fn causes(&self) -> impl Iterator<Item = &(dyn Error + 'static)> {
        // `io::Error::source` skips the error that it wraps.
        iter::successors(self.0.source(), |&error| {
            match error.downcast_ref().and_then(io::Error::get_ref) {
                Some(wrapped) => Some(wrapped as &dyn Error),
                None => error.source(),
            }
        })
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "only the common errors have a remedy")]
fn explain_certificate(error: &CertificateError, ca_option: Option<&str>) -> String {
    let problem = match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            let remedy =
                ca_option.map(|option| format!("; specify the CA certificate with {option}"));
            format!("is not signed by a trusted CA{}", remedy.unwrap_or_default())
        }
        CertificateError::NotValidForNameContext { expected, .. } => format!(
            "is not valid for {}; use a host name that the certificate includes",
            expected.to_str()
        ),
        CertificateError::ExpiredContext { .. } => {
            "has expired; renew it, or check this machine's clock".to_owned()
        }
        CertificateError::NotValidYetContext { .. } => {
            "is not valid yet; check this machine's clock".to_owned()
        }
        CertificateError::Other(reason) => format!("is invalid: {reason}"),
        other => format!("is invalid: {other}"),
    };
    format!("the server's certificate {problem}")
}
