//! Clients that trust the cluster's root.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{ConfigBuilder, RootCertStore};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, ServerName};

use super::command::HarnessError;
use super::node::API_PORT;
use super::setup::TLS_NAME;
use crate::node_client::NodeClient;

pub(super) fn node_client(
    id: u64,
    address: IpAddr,
    tls: &Arc<rustls::ClientConfig>,
) -> Result<NodeClient, HarnessError> {
    let name = ServerName::try_from(TLS_NAME).map_err(|error| HarnessError(error.to_string()))?;
    Ok(NodeClient::new(id, SocketAddr::new(address, API_PORT), name, Arc::clone(tls)))
}

pub(super) fn client_config(root_pem: &str) -> Result<Arc<rustls::ClientConfig>, HarnessError> {
    Ok(Arc::new(client_config_builder(root_pem)?.with_no_client_auth()))
}

pub(super) fn client_config_builder(
    root_pem: &str,
) -> Result<ConfigBuilder<rustls::ClientConfig, WantsClientCert>, HarnessError> {
    let fail = |error: &dyn std::fmt::Display| HarnessError(format!("the cluster's root: {error}"));
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(root_pem.as_bytes()) {
        roots.add(certificate.map_err(|error| fail(&error))?).map_err(|error| fail(&error))?;
    }
    let builder = rustls::ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .map_err(|error| fail(&error))?;
    Ok(builder.with_root_certificates(roots))
}
