//! Creates the certificates of the compared servers, and the TLS configurations of the load generator.
//!
//! One CA signs one certificate for server and client authentication, as the clusters need it.
//! Keys are ECDSA P-256, as Conclave's own listeners use.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use crate::error::BenchError;

/// The name in the certificate, beside 127.0.0.1.
pub const SERVER_NAME: &str = "localhost";

/// Files of one authority and its one certificate.
pub struct TlsFiles {
    /// The authority's certificate.
    pub ca: PathBuf,
    /// The certificate.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

fn tls_error(what: impl std::fmt::Display) -> BenchError {
    BenchError::Tls(what.to_string())
}

/// A signing request (PEM) for a new key, with one URI and no subject.
pub fn signing_request(uri: &str) -> Result<String, BenchError> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(tls_error)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.subject_alt_names = vec![SanType::URI(uri.try_into().map_err(tls_error)?)];
    let request = params.serialize_request(&key).map_err(tls_error)?;
    request.pem().map_err(tls_error)
}

impl TlsFiles {
    /// Creates the files in `folder`.
    pub fn create(folder: &Path) -> Result<Self, BenchError> {
        let ca_key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(tls_error)?;
        let mut ca = CertificateParams::new(Vec::new()).map_err(tls_error)?;
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        ca.distinguished_name.push(DnType::CommonName, "benchmark authority");
        let ca_certificate = ca.self_signed(&ca_key).map_err(tls_error)?;
        let issuer = Issuer::new(ca, ca_key);

        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(tls_error)?;
        let names = vec![SERVER_NAME.to_owned(), "127.0.0.1".to_owned()];
        let mut leaf = CertificateParams::new(names).map_err(tls_error)?;
        leaf.distinguished_name.push(DnType::CommonName, SERVER_NAME);
        leaf.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = leaf.signed_by(&key, &issuer).map_err(tls_error)?;

        let material = Self {
            ca: folder.join("ca.pem"),
            certificate: folder.join("server.pem"),
            key: folder.join("server.key"),
        };
        for (path, text) in [
            (&material.ca, ca_certificate.pem()),
            (&material.certificate, certificate.pem()),
            (&material.key, key.serialize_pem()),
        ] {
            fs::write(path, text).map_err(BenchError::path("write", path))?;
        }
        Ok(material)
    }

    /// A client that trusts this authority and presents this certificate.
    pub fn mtls_config(&self, alpn: &[u8]) -> Result<Arc<ClientConfig>, BenchError> {
        let chain = CertificateDer::pem_file_iter(&self.certificate)
            .map_err(tls_error)?
            .collect::<Result<Vec<_>, _>>()
            .map_err(tls_error)?;
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(tls_error)?;
        let mut config = client_config_builder(&self.ca)?
            .with_client_auth_cert(chain, key)
            .map_err(tls_error)?;
        config.alpn_protocols = vec![alpn.to_vec()];
        Ok(Arc::new(config))
    }
}

/// An HTTP/1.1 client without a certificate that trusts the authorities in a PEM file.
pub fn client_config(ca: &Path) -> Result<Arc<ClientConfig>, BenchError> {
    let mut config = client_config_builder(ca)?.with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

fn client_config_builder(
    ca: &Path,
) -> Result<rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>, BenchError> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(ca).map_err(tls_error)? {
        roots.add(certificate.map_err(tls_error)?).map_err(tls_error)?;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(tls_error)?
        .with_root_certificates(roots))
}

#[cfg(test)]
mod tests {
    use rustls::server::WebPkiClientVerifier;
    use rustls::{ClientConnection, Connection, Error, ServerConfig, ServerConnection};

    use super::*;

    /// A server that requires a client certificate.
    fn server(files: &TlsFiles) -> ServerConnection {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&files.ca).unwrap()).unwrap();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let chain = vec![CertificateDer::from_pem_file(&files.certificate).unwrap()];
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(verifier.build().unwrap())
            .with_single_cert(chain, PrivateKeyDer::from_pem_file(&files.key).unwrap())
            .unwrap();
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
        ServerConnection::new(config.into()).unwrap()
    }

    /// Runs a handshake in memory, and returns the negotiated protocol.
    fn handshake(
        client: Arc<ClientConfig>,
        name: &'static str,
        files: &TlsFiles,
    ) -> Result<Vec<u8>, Error> {
        let mut sender = Connection::from(ClientConnection::new(client, name.try_into().unwrap())?);
        let mut receiver = Connection::from(server(files));
        while sender.wants_write() {
            let mut flight = Vec::new();
            sender.write_tls(&mut flight).unwrap();
            let mut unread = flight.as_slice();
            while !unread.is_empty() {
                receiver.read_tls(&mut unread).unwrap();
                receiver.process_new_packets()?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        assert!(!sender.is_handshaking() && !receiver.is_handshaking());
        Ok(sender.alpn_protocol().unwrap().to_vec())
    }

    #[test]
    fn load_generator_and_server_authenticate_each_other() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [files, foreign] =
            folders.each_ref().map(|folder| TlsFiles::create(folder.path()).unwrap());
        let client = files.mtls_config(b"h2").unwrap();
        for name in [SERVER_NAME, "127.0.0.1"] {
            assert_eq!(handshake(client.clone(), name, &files).unwrap(), b"h2");
        }
        let untrusted = handshake(client, SERVER_NAME, &foreign);
        assert!(matches!(untrusted, Err(Error::InvalidCertificate(_))), "{untrusted:?}");
        let anonymous = client_config(&files.ca).unwrap();
        assert_eq!(handshake(anonymous, SERVER_NAME, &files), Err(Error::NoCertificatesPresented));
    }
}
