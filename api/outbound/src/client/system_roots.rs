//! Loads the CA certificates that the operating system trusts.

use conclave_x509::{Certificate, TrustStore};

/// No CA certificates were found.
#[derive(Debug, thiserror::Error)]
#[error(
    "this machine has no trusted CA certificates{0}: install the package ca-certificates, or \
     set SSL_CERT_FILE to a file of CA certificates"
)]
pub struct NoSystemRoots(String);

/// Loads them from disk; `SSL_CERT_FILE` and `SSL_CERT_DIR` work as in OpenSSL. Slow: call it on
/// the blocking pool.
///
/// # Errors
/// [`NoSystemRoots`].
pub fn system_roots() -> Result<TrustStore, NoSystemRoots> {
    let loaded = rustls_native_certs::load_native_certs();
    // If a certificate that cannot be parsed is needed, the handshake fails.
    let roots: Vec<Certificate> =
        loaded.certs.iter().filter_map(|der| Certificate::from_der(der).ok()).collect();
    if roots.is_empty() {
        let reason = loaded.errors.first().map(|error| format!(" ({error})"));
        return Err(NoSystemRoots(reason.unwrap_or_default()));
    }
    Ok(TrustStore::new(&roots))
}
