//! Accepts optional client certificates in the TLS handshake. Here only possession of the key is
//! verified. Whether a certificate is trusted is decided at login, by the policy of the
//! authenticator.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConnection, SignatureScheme};

/// Whether new connections are asked for a client certificate now. A browser that has one would prompt its user.
pub type CertificateDemand = Box<dyn Fn() -> bool + Send + Sync>;

/// Whether rustls can verify a signature with the certificate. It cannot with one of X.509 version 1, for example.
fn is_verifiable(leaf: &CertificateDer<'_>) -> bool {
    ParsedCertificate::try_from(leaf).is_ok()
}

/// The chain of a completed handshake, or nothing if the client has not proven that it has the key.
pub(crate) fn proven_chain(connection: &ServerConnection) -> Arc<[CertificateDer<'static>]> {
    let chain = connection.peer_certificates().unwrap_or_default();
    if chain.first().is_some_and(|leaf| !is_verifiable(leaf)) {
        tracing::debug!(
            "tls.client_certificate is ignored: it is not a valid X.509 version 3 certificate"
        );
        return Arc::default();
    }
    chain.iter().map(|der| der.clone().into_owned()).collect()
}

/// Accepts any certificate whose key the client has. One that cannot be verified does not fail the handshake either,
/// so the chain must be read with [`proven_chain`].
pub(crate) struct AnyClientCertificate(WebPkiSupportedAlgorithms);

impl AnyClientCertificate {
    pub(crate) fn new() -> Self {
        Self(rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms)
    }
}

impl fmt::Debug for AnyClientCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyHolders").finish_non_exhaustive()
    }
}

impl ClientCertVerifier for AnyClientCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _leaf: &CertificateDer<'_>,
        _others: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // A certificate proves nothing until an authenticator has verified its chain.
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !is_verifiable(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !is_verifiable(certificate) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
