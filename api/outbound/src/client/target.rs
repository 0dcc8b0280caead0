//! URLs of outbound requests, CA certificates for them, and their errors.

use std::net::IpAddr;
use std::time::Duration;
use std::{fmt, io};

use conclave_x509::{ReadError, TrustStore, file};
use http::{StatusCode, Uri};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::rehearsal::Blocked;

const NOT_HTTPS: &str = "the URL must start with https://";
/// Limit of CA certificates in one bundle.
const AUTHORITIES_MAX: usize = 256;

/// Why a request failed. The text is for audit records, status and log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutboundError {
    /// The URL is not valid or not allowed.
    Url(&'static str),
    /// The CA certificates are not valid.
    Authorities(&'static str),
    /// No address of the host may be called.
    Forbidden(IpAddr),
    /// This cluster is a rehearsal.
    Rehearsal(Blocked),
    /// The name could not be resolved, the server was not reached or not trusted, or the connection was lost.
    Unreachable(String),
    /// It timed out.
    Timeout(Duration),
    /// An unexpected status.
    Status(StatusCode),
    /// An OAuth 2.0 error (RFC 6749, 5.2), such as `invalid_client`.
    OAuth(StatusCode, String),
    /// The response is too large or not valid.
    InvalidResponse(&'static str),
}

impl fmt::Display for OutboundError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(why) | Self::Authorities(why) | Self::InvalidResponse(why) => {
                f.write_str(why)
            }
            Self::Forbidden(address) => {
                write!(
                    f,
                    "outbound connections to {address} are not allowed; see the setting \
                     api.outbound_networks"
                )
            }
            Self::Rehearsal(blocked) => write!(f, "{blocked}"),
            Self::Unreachable(why) => f.write_str(why),
            Self::Timeout(limit) => write!(f, "no response within {limit:?}"),
            Self::Status(status) => write!(f, "the server returned {}", status.as_u16()),
            Self::OAuth(status, error) => {
                write!(f, "the server returned {} ({error})", status.as_u16())
            }
        }
    }
}

impl From<Blocked> for OutboundError {
    fn from(blocked: Blocked) -> Self {
        Self::Rehearsal(blocked)
    }
}

impl From<io::Error> for OutboundError {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error.to_string())
    }
}

/// A byte stream, direct or through a proxy.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for T {}
/// A connection, with or without TLS.
pub type BoxedStream = Box<dyn ByteStream>;

/// A parsed URL without credentials. It is HTTPS, except for signed documents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The host name or address.
    pub host: String,
    pub(crate) port: u16,
    pub(super) authority: String,
    pub(super) path: String,
    pub(super) is_http: bool,
    /// Whether it is never reached through a proxy.
    pub(super) bypasses_proxy: bool,
}

impl Target {
    /// The same target, never reached through a proxy.
    #[must_use]
    pub fn without_proxy(self) -> Self {
        Self { bypasses_proxy: true, ..self }
    }

    /// Host and port, as in the `Host` header.
    pub fn authority(&self) -> &str {
        &self.authority
    }

    /// Path and query.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The URL without its path.
    pub(super) fn origin(&self) -> String {
        format!("{}://{}", if self.is_http { "http" } else { "https" }, self.authority)
    }

    /// Parses a URL from policy or settings, which must be HTTPS.
    pub fn parse(url: &str) -> Result<Self, OutboundError> {
        let target = Self::parse_http_or_https(url)?;
        if target.is_http { Err(OutboundError::Url(NOT_HTTPS)) } else { Ok(target) }
    }

    /// As [`Target::parse`], for signed documents, which may come over plain HTTP.
    pub(crate) fn parse_http_or_https(url: &str) -> Result<Self, OutboundError> {
        let uri: Uri =
            url.trim().parse().map_err(|_| OutboundError::Url("it is not a valid URL"))?;
        let is_plain = uri.scheme_str() == Some("http");
        if !is_plain && uri.scheme_str() != Some("https") {
            return Err(OutboundError::Url(NOT_HTTPS));
        }
        let authority = uri.authority().ok_or(OutboundError::Url("the URL has no host"))?;
        if authority.as_str().contains('@') {
            return Err(OutboundError::Url("the URL must not contain credentials"));
        }
        let host = authority.host().trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return Err(OutboundError::Url("the URL has no host"));
        }
        Ok(Self {
            host: host.to_owned(),
            port: authority.port_u16().unwrap_or(if is_plain { 80 } else { 443 }),
            authority: authority.as_str().to_owned(),
            path: uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str).to_owned(),
            is_http: is_plain,
            bypasses_proxy: false,
        })
    }
}

/// Parses the CA certificates in a PEM bundle. There must be at least one.
pub fn parse_ca_certs(pem: &str) -> Result<TrustStore, OutboundError> {
    let certificates = file::certificates(pem.as_bytes()).map_err(|error| {
        let is_damaged = matches!(error, ReadError::Damaged(_));
        if is_damaged {
            OutboundError::Authorities("ca-cert contains an invalid certificate")
        } else {
            OutboundError::Authorities("ca-cert contains no certificate")
        }
    })?;
    if certificates.len() > AUTHORITIES_MAX {
        return Err(OutboundError::Authorities("ca-cert contains too many certificates"));
    }
    Ok(TrustStore::new(&certificates))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_urls_without_credentials_are_accepted() {
        let target = Target::parse("https://[2001:db8::1]:8443/keys?a=b").unwrap();
        assert_eq!((target.host.as_str(), target.port), ("2001:db8::1", 8443));
        assert_eq!(target.path, "/keys?a=b");
        assert_eq!(Target::parse(" https://idp.example ").unwrap().path, "/");
        for bad in [
            "http://idp.example/keys",
            "file:///etc/passwd",
            "https://user:secret@idp.example/",
            "https:///keys",
            "idp.example/keys",
            "ldap://idp.example",
            "",
        ] {
            assert!(matches!(Target::parse(bad), Err(OutboundError::Url(_))), "{bad}");
        }
    }

    #[test]
    fn invalid_ca_certs_are_refused() {
        for bad in
            ["", "nonsense", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"]
        {
            assert!(matches!(parse_ca_certs(bad), Err(OutboundError::Authorities(_))), "{bad}");
        }
    }
}
