//! Verifies the certificate of a database. With `ca-cert`, this accepts what `psql` accepts with
//! `sslmode=verify-full`: many guides, including PostgreSQL's own, create certificates that
//! stricter verifiers refuse, because they are self-signed, have no extensions, or have their name
//! only in the subject.

use std::net::IpAddr;
use std::sync::Arc;

use conclave_domain::ca_policy::profile::CertificateUsage;
use conclave_domain::pki::names::SubjectName;
use conclave_domain::time::Timestamp;
use conclave_x509::{Certificate, PathError, Trust};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, PeerMisbehaved, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};

/// What is wrong with a certificate, and what to do. Contains no names: they are values of
/// variables.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidServerCertificate {
    #[error("the server's certificate cannot be read: create a new one")]
    Malformed,
    #[error(
        "the server's certificate or one of its issuers has expired or is not yet valid: renew \
         it, or correct the system clock"
    )]
    Expired,
    #[error(
        "the server's certificate is signed by an unknown authority: store the CA certificate \
         or the server's certificate in the variable ca-cert"
    )]
    UnknownIssuer,
    #[error(
        "the server's certificate does not match the host in url: issue a certificate for that \
         host, change url to a name in the certificate, or set sslmode=verify-ca"
    )]
    WrongName,
    #[error(
        "the server's certificate is not valid for servers: create one with the extended key \
         usage serverAuth"
    )]
    WrongUsage,
}

impl InvalidServerCertificate {
    /// Converts an error of rustls, if there is a matching variant.
    pub(super) fn from_rustls(error: &Error) -> Option<Self> {
        use CertificateError as Said;
        let Error::InvalidCertificate(error) = error else { return None };
        if let Said::Other(OtherError(own)) = error {
            return own.downcast_ref().copied();
        }
        if is_name_error(error) {
            Some(Self::WrongName)
        } else if matches!(error, Said::UnknownIssuer) {
            Some(Self::UnknownIssuer)
        } else if matches!(
            error,
            Said::Expired
                | Said::ExpiredContext { .. }
                | Said::NotValidYet
                | Said::NotValidYetContext { .. }
        ) {
            Some(Self::Expired)
        } else {
            None
        }
    }
}

fn is_name_error(error: &CertificateError) -> bool {
    matches!(
        error,
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
    )
}

/// Verifies certificates of one database.
#[derive(Debug)]
pub(super) struct DatabaseCertVerifier {
    /// The standard verifier; none if no root is usable for it.
    strict: Option<Arc<WebPkiServerVerifier>>,
    /// The certificates in `ca-cert`; empty if the system's roots are used.
    pinned: Vec<CertificateDer<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl DatabaseCertVerifier {
    pub(super) fn new(
        roots: RootCertStore,
        pinned: Vec<CertificateDer<'static>>,
        checks_name: bool,
    ) -> Self {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let strict = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        Self { strict: strict.build().ok(), pinned, checks_name, algorithms }
    }

    /// Verifies like `psql`, with the certificates in `ca-cert`.
    fn verify_pinned(
        &self,
        own: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), InvalidServerCertificate> {
        let seconds =
            i64::try_from(now.as_secs()).map_err(|_| InvalidServerCertificate::Expired)?;
        let now = Timestamp(seconds.saturating_mul(1000));
        let leaf = parse_certificate(own).ok_or(InvalidServerCertificate::Malformed)?;
        if !(leaf.not_before..=leaf.not_after).contains(&now) {
            return Err(InvalidServerCertificate::Expired);
        }
        if !is_for_servers(&leaf) {
            return Err(InvalidServerCertificate::WrongUsage);
        }
        if self.checks_name && !is_for_host(&leaf, host) {
            return Err(InvalidServerCertificate::WrongName);
        }
        if self.pinned.iter().any(|pinned| pinned == own) {
            return Ok(());
        }
        let pinned: Vec<_> = self.pinned.iter().filter_map(parse_certificate).collect();
        let sent: Vec<_> = sent.iter().filter_map(parse_certificate).collect();
        match Trust::new(&pinned, &sent, now).validate_leaf(&leaf) {
            Ok(path) if path.certificates().iter().all(is_for_servers) => Ok(()),
            Err(PathError::Expired { .. } | PathError::NotYetValid { .. }) => {
                Err(InvalidServerCertificate::Expired)
            }
            Ok(_) | Err(_) => Err(InvalidServerCertificate::UnknownIssuer),
        }
    }
}

fn parse_certificate(certificate: &CertificateDer<'_>) -> Option<Certificate> {
    Certificate::from_der(certificate).ok()
}

fn is_for_servers(certificate: &Certificate) -> bool {
    matches!(certificate.usage(), Some(CertificateUsage::Server | CertificateUsage::Both))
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

impl ServerCertVerifier for DatabaseCertVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let strict = self.strict.as_ref().map_or_else(
            || Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)),
            |strict| strict.verify_server_cert(own, sent, host, ocsp_response, now),
        );
        match strict {
            Ok(good) => Ok(good),
            // webpki checks the name last, so everything else is valid.
            Err(Error::InvalidCertificate(error)) if !self.checks_name && is_name_error(&error) => {
                Ok(ServerCertVerified::assertion())
            }
            Err(error) if self.pinned.is_empty() => Err(error),
            Err(_) => self.verify_pinned(own, sent, host, now).map_or_else(
                |invalid| {
                    let invalid = CertificateError::Other(OtherError(Arc::new(invalid)));
                    Err(Error::InvalidCertificate(invalid))
                },
                |()| Ok(ServerCertVerified::assertion()),
            ),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse_certificate(certificate).ok_or(CertificateError::BadEncoding)?;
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
        let certificate = parse_certificate(certificate).ok_or(CertificateError::BadEncoding)?;
        let key = SubjectPublicKeyInfoDer::from(certificate.public_key.der());
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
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
