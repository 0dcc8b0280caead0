//! Explains why the certificate of a database was rejected.

use conclave_x509::PathError;
use conclave_x509::server_verifier::path_error;
use rustls::CertificateError;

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
    #[error(
        "an issuer of the server's certificate is not a valid CA for it, or uses an unsupported \
         algorithm: check the chain with `openssl verify`, and correct it or the variable ca-cert"
    )]
    InvalidChain,
}

impl InvalidServerCertificate {
    /// Converts an error of rustls, if there is a matching variant.
    pub(super) fn from_rustls(error: &CertificateError) -> Option<Self> {
        if let Some(error) = path_error(error) {
            return Some(Self::from_path(error));
        }
        if matches!(
            error,
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
        ) {
            Some(Self::WrongName)
        } else if matches!(error, CertificateError::UnknownIssuer) {
            Some(Self::UnknownIssuer)
        } else {
            matches!(error, CertificateError::BadEncoding).then_some(Self::Malformed)
        }
    }

    fn from_path(error: &PathError) -> Self {
        if matches!(error, PathError::Expired { .. } | PathError::NotYetValid { .. }) {
            Self::Expired
        } else if matches!(error, PathError::ExtendedKeyUsage { .. }) {
            Self::WrongUsage
        } else {
            Self::InvalidChain
        }
    }
}
