//! Verifies a server's certificate with webpki, which Conclave's nodes and command line use for its own nodes.
//!
//! webpki refuses some paths that are valid, such as those with constraints on URIs or directory names. A
//! certificate that a node presents must therefore pass this check as well as path validation.

use std::time::Duration;

use conclave_domain::types::time::Timestamp;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, KeyUsage, anchor_from_trusted_cert};

use crate::certificate::Certificate;
use crate::path::Path;

/// Certificates in the type that rustls uses.
pub fn rustls_chain(certificates: &[Certificate]) -> Vec<CertificateDer<'static>> {
    certificates.iter().map(|certificate| certificate.der().to_vec().into()).collect()
}

/// Verifies that rustls accepts `leaf`, issued under `path`, for each of its DNS names and IP addresses.
///
/// # Errors
/// The reason for which rustls would reject it.
pub fn verify_tls_server(leaf: &Certificate, path: &Path, now: Timestamp) -> Result<(), String> {
    let rejected = |error: webpki::Error| format!("the TLS library (rustls) rejects it: {error}");
    let (der, root) = (CertificateDer::from(leaf.der()), CertificateDer::from(path.root().der()));
    let intermediates = rustls_chain(path.intermediates());
    let anchors = [anchor_from_trusted_cert(&root).map_err(rejected)?];
    let parsed = EndEntityCert::try_from(&der).map_err(rejected)?;
    let now = UnixTime::since_unix_epoch(Duration::from_secs(
        now.seconds().try_into().unwrap_or_default(),
    ));
    parsed
        .verify_for_usage(
            ALL_VERIFICATION_ALGS,
            &anchors,
            &intermediates,
            now,
            KeyUsage::server_auth(),
            None,
            None,
        )
        .map_err(rejected)?;
    for name in leaf.alternative_names.hosts() {
        // A wildcard matches any one label.
        let host = ServerName::try_from(name.replacen('*', "any", 1));
        let host = host.map_err(|_| format!("the name {name:?} is not a valid host name"))?;
        parsed
            .verify_is_valid_for_subject_name(&host)
            .map_err(|error| format!("for {name}: {}", rejected(error)))?;
    }
    Ok(())
}
