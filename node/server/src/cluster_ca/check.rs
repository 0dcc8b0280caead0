//! Validates the certificates of nodes and of the cluster's CA against the trusted roots.

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::types::time::Timestamp;
use conclave_x509::{Certificate, Path, Trust, file};

use super::error::{CertificateError, refused, unreadable};

/// Validates a node's chain, leaf first. Both arguments are PEM.
///
/// # Errors
/// Why other nodes or clients would reject it.
pub fn verify_chain(
    roots_pem: &str,
    chain_pem: &str,
    now: Timestamp,
) -> Result<(), CertificateError> {
    let (roots, chain) = (parse_chain(roots_pem)?, parse_chain(chain_pem)?);
    if chain[0].is_ca {
        return refused(format!(
            "{} is a CA certificate, not a node certificate",
            chain[0].subject
        ));
    }
    trust(&roots, &chain, now).validate_leaf(&chain[0])?;
    Ok(())
}

/// Validates the chain of a CA, and returns its path. Both arguments are PEM.
pub(super) fn path_of_ca(
    roots_pem: &str,
    chain_pem: &str,
    now: Timestamp,
) -> Result<Path, CertificateError> {
    let (roots, chain) = (parse_chain(roots_pem)?, parse_chain(chain_pem)?);
    Ok(trust(&roots, &chain, now).validate_ca(&chain[0])?)
}

/// Checks that the name constraints of a path permit a host name or an IP address.
pub(super) fn check_host(path: &Path, host: &str) -> Result<(), CertificateError> {
    path.check_name(&SubjectName::host(host))
        .map_err(|error| CertificateError::NameNotPermitted { error })
}

/// The certificates of a stored chain. There is at least one.
pub(crate) fn parse_chain(pem: &str) -> Result<Vec<Certificate>, CertificateError> {
    file::certificates(pem.as_bytes()).map_err(unreadable("the certificate"))
}

/// A root that an earlier version imported may lack the key usage of a CA.
fn trust<'a>(roots: &'a [Certificate], chain: &'a [Certificate], now: Timestamp) -> Trust<'a> {
    Trust { roots, intermediates: chain, now, accepts_legacy_roots: true }
}
