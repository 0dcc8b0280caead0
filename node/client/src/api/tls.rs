//! TLS settings of the client: the certificates that it trusts, and a way to inspect those of a server.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_x509::server_verifier::{self, NameCheck};
use conclave_x509::{Certificate, TrustStore, file, rustls_chain};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, SignatureScheme,
    WantsVerifier,
};

/// The certificates that a client trusts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum TrustedRoots {
    /// Those of the system.
    #[default]
    System,
    /// Those of a PEM file.
    File(PathBuf),
    /// Those of a PEM text.
    Text(String),
}

impl From<Option<&Path>> for TrustedRoots {
    fn from(file: Option<&Path>) -> Self {
        file.map_or(Self::System, |file| Self::File(file.to_owned()))
    }
}

pub(crate) fn config(trusted: &TrustedRoots) -> Result<ClientConfig, Failure> {
    let source = match trusted {
        TrustedRoots::System => "the system trust store".to_owned(),
        TrustedRoots::File(path) => path.display().to_string(),
        TrustedRoots::Text(_) => "CONJUR_SSL_CERTIFICATE".to_owned(),
    };
    let unusable = |reason: &dyn std::fmt::Display| {
        Failure::new(
            Exit::Configuration,
            format!(
                "cannot load trusted root certificates from {source}: {reason}; set cert_file in \
                 .conjurrc or CONJUR_CERT_FILE"
            ),
        )
    };
    let mut roots = rustls::RootCertStore::empty();
    let mut configured = Vec::new();
    let mut add = |bytes: &[u8]| -> Result<(), Failure> {
        for certificate in
            rustls_chain(&file::certificates(bytes).map_err(|error| unusable(&error))?)
        {
            roots.add(certificate.clone()).map_err(|error| unusable(&error))?;
            configured.push(certificate);
        }
        Ok(())
    };
    match trusted {
        TrustedRoots::System => {
            let found = rustls_native_certs::load_native_certs();
            roots.add_parsable_certificates(found.certs.iter().cloned());
            configured = found.certs;
            if let (true, Some(error)) = (roots.is_empty(), found.errors.first()) {
                return Err(unusable(error));
            }
        }
        TrustedRoots::File(path) => {
            let bytes = std::fs::read(path).map_err(|error| unusable(&error))?;
            add(&bytes)?;
        }
        TrustedRoots::Text(pem) => add(pem.as_bytes())?,
    }
    if roots.is_empty() {
        return Err(unusable(&"it contains no certificate"));
    }
    let chains =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::new(default_provider()));
    let chains = chains.build().map_err(|error| unusable(&error))?;
    let verifier = Arc::new(ConfiguredOrIssued { configured, chains });
    Ok(builder()?.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Accepts a certificate that is itself configured, as nodes do. webpki rejects those with `CA:TRUE`, but still
/// verifies chains, because the certificates of nodes are checked against it when they are issued.
#[derive(Debug)]
struct ConfiguredOrIssued {
    configured: Vec<CertificateDer<'static>>,
    chains: Arc<dyn ServerCertVerifier>,
}

impl ConfiguredOrIssued {
    fn verifier_for(&self, leaf: &[u8]) -> Arc<dyn ServerCertVerifier> {
        let configured = self.configured.iter().find(|one| one[..] == *leaf);
        match configured.and_then(|der| Certificate::from_der(der).ok()) {
            Some(own) => {
                server_verifier::verifier(Arc::new(TrustStore::new(&[own])), NameCheck::Strict)
            }
            None => Arc::clone(&self.chains),
        }
    }
}

impl ServerCertVerifier for ConfiguredOrIssued {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verifier_for(leaf).verify_server_cert(leaf, chain, host, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier_for(leaf).verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.verifier_for(leaf).verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, Failure> {
    ClientConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .context(Exit::Configuration, "cannot configure TLS")
}

/// Records the CA certificate that a server presents. It rejects every handshake, so no request is ever sent.
#[derive(Debug, Default)]
pub(crate) struct IssuerRecorder(OnceLock<Certificate>);

impl IssuerRecorder {
    pub(crate) fn config(self: Arc<Self>) -> Result<ClientConfig, Failure> {
        Ok(builder()?.dangerous().with_custom_certificate_verifier(self).with_no_client_auth())
    }

    /// The issuer of the server's certificate, or that certificate itself if it came without a chain.
    pub(crate) fn issuer(&self) -> Option<&Certificate> {
        self.0.get()
    }
}

impl ServerCertVerifier for IssuerRecorder {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let issuer = Certificate::from_der(chain.first().unwrap_or(leaf))
            .map_err(|_| CertificateError::BadEncoding)?;
        self.0.get_or_init(|| issuer);
        Err(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(CertificateError::UnknownIssuer.into())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        default_provider().signature_verification_algorithms.supported_schemes()
    }
}
