//! Verifies the certificates of the servers that Conclave calls, by adapting a [`TrustStore`] to rustls.

use std::net::IpAddr;
use std::sync::Arc;
use std::{fmt, io};

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::types::time::Timestamp;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, OtherError,
    PeerMisbehaved, SignatureScheme,
};

use crate::certificate::Certificate;
use crate::path::PathError;
use crate::trust_store::TrustStore;

/// How a server's certificate must name the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameCheck {
    /// In a subject alternative name.
    Strict,
    /// As `psql` requires: the common name applies if there is no alternative name of the host's type.
    CommonName,
    /// Not at all.
    Skip,
}

/// A verifier that trusts these certificates, as CAs or as the server's own.
pub fn verifier(trusted: Arc<TrustStore>, names: NameCheck) -> Arc<dyn ServerCertVerifier> {
    let algorithms = default_provider().signature_verification_algorithms;
    Arc::new(ServerVerifier { trusted, names, algorithms })
}

/// Starts the configuration of a TLS client that trusts these certificates.
pub fn config_builder(
    trusted: Arc<TrustStore>,
    names: NameCheck,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier(trusted, names)))
}

/// Why the certificate was rejected, if that is why a handshake has failed.
pub fn certificate_error(error: &io::Error) -> Option<&CertificateError> {
    let Error::InvalidCertificate(error) = error.get_ref()?.downcast_ref::<Error>()? else {
        return None;
    };
    Some(error)
}

/// The validator's error, for the failures that rustls has no variant for.
pub fn path_error(error: &CertificateError) -> Option<&PathError> {
    let CertificateError::Other(OtherError(other)) = error else { return None };
    other.downcast_ref::<Untrusted>().map(|untrusted| &untrusted.0)
}

/// Describes a failed handshake.
pub fn describe(error: &io::Error) -> String {
    match certificate_error(error) {
        Some(CertificateError::UnknownIssuer) => {
            "the server's certificate was issued by an unknown CA (UnknownIssuer); specify the \
             certificate of that CA"
                .to_owned()
        }
        Some(CertificateError::Other(OtherError(other))) => {
            format!("the server's certificate is not trusted: {other}")
        }
        Some(_) | None => error.to_string(),
    }
}

struct Untrusted(PathError);

/// The server has chosen the names in the message, so control characters are replaced.
impl fmt::Display for Untrusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.to_string().replace(char::is_control, "\u{fffd}"))
    }
}

/// rustls shows the errors of a verifier in this format.
impl fmt::Debug for Untrusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Untrusted {}

#[derive(Debug)]
struct ServerVerifier {
    trusted: Arc<TrustStore>,
    names: NameCheck,
    algorithms: WebPkiSupportedAlgorithms,
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        let now = Timestamp(seconds.saturating_mul(1000));
        let leaf = parse(own)?;
        let sent: Vec<Certificate> = sent.iter().filter_map(|der| parse(der).ok()).collect();
        self.trusted.validate_server(&leaf, &sent, now).map_err(|error| {
            if matches!(error, PathError::UnknownIssuer { .. } | PathError::WrongIssuer { .. }) {
                CertificateError::UnknownIssuer
            } else {
                CertificateError::Other(OtherError(Arc::new(Untrusted(error))))
            }
        })?;
        match self.names {
            NameCheck::Strict => verify_server_name(&ParsedCertificate::try_from(own)?, host)?,
            NameCheck::CommonName if !is_for_host(&leaf, host) => {
                return Err(CertificateError::NotValidForName.into());
            }
            NameCheck::CommonName | NameCheck::Skip => {}
        }
        Ok(ServerCertVerified::assertion())
    }

    // The functions of rustls for these two signatures cannot read version 1 certificates.
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(certificate)?;
        let key = certificate.public_key.bits();
        let known = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
        let (_, known) = known.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        // TLS 1.2 does not say which curve is used, so try all.
        if known.iter().any(|one| one.verify_signature(key, message, signed.signature()).is_ok()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(certificate)?;
        let key = SubjectPublicKeyInfoDer::from(certificate.public_key.der());
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The common name counts only if there is no alternative name of the same type (DNS or IP
/// address).
fn is_for_host(certificate: &Certificate, host: &ServerName<'_>) -> bool {
    let host = host.to_str();
    let address = host.parse::<IpAddr>().ok();
    let matches: Vec<bool> = certificate
        .alternative_names
        .names
        .iter()
        .filter_map(|name| match (name, address) {
            (SubjectName::Dns(pattern), None) => Some(matches_host(pattern, &host)),
            (SubjectName::Address(own), Some(address)) => Some(*own == address),
            _ => None,
        })
        .collect();
    if !matches.is_empty() {
        return matches.contains(&true);
    }
    let common_names = certificate.subject.common_names();
    common_names.first().is_some_and(|name| {
        if address.is_some() { *name == host } else { matches_host(name, &host) }
    })
}

/// `*.example.com` matches exactly one label.
fn matches_host(pattern: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    let whole = pattern.eq_ignore_ascii_case(host);
    let parts = pattern.strip_prefix("*.").zip(host.split_once('.'));
    whole || parts.is_some_and(|(pattern, (_, rest))| pattern.eq_ignore_ascii_case(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_exactly_one_label() {
        for (pattern, host, fits) in [
            ("db.example.com", "DB.example.com", true),
            ("*.example.com", "db.example.com", true),
            ("*.example.com", "a.db.example.com", false),
            ("*.example.com", "example.com", false),
            ("*", "db", false),
            ("db", "db.example.com", false),
        ] {
            assert_eq!(matches_host(pattern, host), fits, "{pattern} {host}");
        }
    }
}
