//! The TLS rules that all databases share: the connection is encrypted and the certificate is verified, unless the URL
//! has `sslmode=disable`.

mod certificate;

use std::io;
use std::sync::Arc;

use conclave_outbound::client::system_roots::system_roots;
use conclave_x509::server_verifier::{NameCheck, certificate_error, config_builder};
use conclave_x509::{TrustStore, file};
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use self::certificate::InvalidServerCertificate;
use crate::error::{DatabaseError, invalid_url};

/// What to do about a server without TLS.
pub(crate) const NO_TLS_HINT: &str =
    "enable ssl on the database server, or use sslmode=disable in the variable url";

/// A connection with or without TLS.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Duplex for S {}

/// How the connection uses TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TlsMode {
    /// No TLS.
    Disable,
    /// The server's certificate must be signed by a trusted authority.
    VerifyCa,
    /// The certificate must also be valid for the host name.
    VerifyFull,
}

pub(crate) fn parse_sslmode(mode: &str) -> Result<TlsMode, DatabaseError> {
    match mode {
        "disable" => Ok(TlsMode::Disable),
        "verify-ca" => Ok(TlsMode::VerifyCa),
        // Weaker modes are upgraded.
        "allow" | "prefer" | "require" | "verify-full" => Ok(TlsMode::VerifyFull),
        _ => invalid_url("unknown sslmode: use verify-full, verify-ca or disable"),
    }
}

/// None if TLS is disabled.
pub(crate) async fn client_config(
    authorities: Option<&str>,
    mode: TlsMode,
) -> Result<Option<ClientConfig>, DatabaseError> {
    if mode == TlsMode::Disable {
        return Ok(None);
    }
    let (trusted, names) = if let Some(pem) = authorities {
        let certificates = file::certificates(pem.as_bytes()).map_err(|error| {
            DatabaseError::settings(format_args!(
                "the variable ca-cert contains no certificate: {error}"
            ))
        })?;
        // Many guides, including PostgreSQL's own, create certificates that have their name only in the subject.
        (TrustStore::new(&certificates), NameCheck::CommonName)
    } else {
        let roots = tokio::task::spawn_blocking(system_roots).await;
        let roots = roots.map_err(DatabaseError::settings)?.map_err(|error| {
            DatabaseError::settings(format_args!("{error}; or set the sibling variable ca-cert"))
        })?;
        (roots, NameCheck::Strict)
    };
    let names = if mode == TlsMode::VerifyFull { names } else { NameCheck::Skip };
    let config = config_builder(Arc::new(trusted), names).map_err(DatabaseError::settings)?;
    Ok(Some(config.with_no_client_auth()))
}

pub(crate) async fn handshake<S: Duplex>(
    config: Arc<ClientConfig>,
    host: String,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let name = ServerName::try_from(host)
        .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "invalid server name"))?;
    TlsConnector::from(config).connect(name, stream).await.map_err(redact_names)
}

/// The error of a handshake without the host name, which is the value of a variable.
fn redact_names(error: io::Error) -> io::Error {
    let invalid = certificate_error(&error).and_then(InvalidServerCertificate::from_rustls);
    invalid.map_or(error, io::Error::other)
}
