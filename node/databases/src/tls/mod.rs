//! The TLS rules that all databases share: the connection is encrypted and the certificate is verified, unless the URL
//! has `sslmode=disable`.

mod certificate;

use std::io;
use std::sync::Arc;

use conclave_outbound::client::system_roots::system_roots;
use conclave_x509::{file, rustls_chain};
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use self::certificate::{DatabaseCertVerifier, InvalidServerCertificate};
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
    let (roots, pinned) = if let Some(pem) = authorities {
        let pinned = file::certificates(pem.as_bytes()).map_err(|error| {
            DatabaseError::settings(format_args!(
                "the variable ca-cert contains no certificate: {error}"
            ))
        })?;
        let pinned = rustls_chain(&pinned);
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(pinned.iter().cloned());
        (roots, pinned)
    } else {
        let roots = tokio::task::spawn_blocking(system_roots).await;
        let roots = roots.map_err(DatabaseError::settings)?.map_err(|error| {
            DatabaseError::settings(format_args!("{error}; or set the sibling variable ca-cert"))
        })?;
        (roots, Vec::new())
    };
    let verifier = Arc::new(DatabaseCertVerifier::new(roots, pinned, mode == TlsMode::VerifyFull));
    let config = ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(DatabaseError::settings)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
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
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    inner.and_then(InvalidServerCertificate::from_rustls).map_or(error, io::Error::other)
}
