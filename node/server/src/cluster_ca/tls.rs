//! Turns PEM certificates into the TLS settings of a node: towards other nodes, and towards
//! clients.

use std::sync::Arc;

use conclave_api_core::http::server::Certificates;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_raft::transport::TlsMaterial;
use conclave_x509::rustls_chain;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::CertificateWithKey;
use super::check::parse_chain;
use super::template::{Validity, is_peer_name_of, peer_name, peer_name_in};

/// Why a certificate of this node cannot be used, and what to do.
const DAMAGED: &str = "a certificate in tls/ is damaged; copy it from another member, or move the data directory \
 aside and replace the member with `conclave cluster seed --replace`";

/// TLS between nodes, from the trusted roots and this node's certificate.
///
/// # Errors
/// When a certificate or key cannot be read.
pub fn peer_material(
    cluster_id: &str,
    roots_pem: &str,
    issued: &CertificateWithKey,
) -> Result<TlsMaterial, Failure> {
    let (chain, key) = chain_and_key(issued)?;
    let roots = parse_certificates(roots_pem)?;
    Ok(TlsMaterial { chain, key, roots, names: vec![own_peer_name(cluster_id, issued)?] })
}

/// The name that a node with this certificate expects in the certificates of its peers.
pub(crate) fn own_peer_name(
    cluster_id: &str,
    issued: &CertificateWithKey,
) -> Result<String, Failure> {
    let own = peer_name_in(&parse_chain(&issued.certificate_pem).context(Exit::Fault, DAMAGED)?[0]);
    let own = own.filter(|name| is_peer_name_of(cluster_id, name));
    Ok(own.unwrap_or_else(|| peer_name(cluster_id)))
}

/// TLS towards clients: `own` by default, and each of `others` for the server names listed with it.
///
/// # Errors
/// When a certificate and its key do not match.
pub(crate) fn server_certificates(
    own: &CertificateWithKey,
    others: &[(Vec<String>, CertificateWithKey)],
) -> Result<Certificates, Failure> {
    let mut certificates =
        Certificates { default: Some(Arc::new(certified_key(own)?)), ..Certificates::default() };
    for (names, issued) in others {
        let certified = Arc::new(certified_key(issued)?);
        for name in names {
            certificates.by_name.insert(name.to_ascii_lowercase(), certified.clone());
        }
    }
    Ok(certificates)
}

/// When a certificate is valid.
pub(crate) fn validity(issued: &CertificateWithKey) -> Result<Validity, Failure> {
    Ok(Validity::of(&parse_chain(&issued.certificate_pem).context(Exit::Fault, DAMAGED)?[0]))
}

fn certified_key(issued: &CertificateWithKey) -> Result<CertifiedKey, Failure> {
    let (chain, key) = chain_and_key(issued)?;
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    CertifiedKey::from_der(chain, key, &provider).context(Exit::Fault, DAMAGED)
}

fn parse_certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, Failure> {
    Ok(rustls_chain(&parse_chain(pem).context(Exit::Fault, DAMAGED)?))
}

fn chain_and_key(
    issued: &CertificateWithKey,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Failure> {
    let key = issued.private_key().context(Exit::Fault, DAMAGED)?.to_rustls();
    Ok((parse_certificates(&issued.certificate_pem)?, key))
}
