//! Loads the CA certificates that the operating system trusts.

use rustls::RootCertStore;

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
pub fn system_roots() -> Result<RootCertStore, NoSystemRoots> {
    let loaded = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    // Bundles can contain certificates that rustls cannot parse; if one is needed, the handshake
    // fails.
    roots.add_parsable_certificates(loaded.certs);
    if roots.is_empty() {
        let reason = loaded.errors.first().map(|error| format!(" ({error})"));
        return Err(NoSystemRoots(reason.unwrap_or_default()));
    }
    Ok(roots)
}
