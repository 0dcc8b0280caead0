//! Reads certificate signing requests (PKCS #10), and verifies that the requester has the private key.

use conclave_domain::model::pki::names::NAMES_MAX;
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::extensions::{ExtendedKeyUsage, ParsedExtension};
use x509_parser::prelude::FromDer as _;

use crate::alternative_names::AlternativeNames;
use crate::file::Contents;
use crate::name::Name;
use crate::pem::{self, ReadError};
use crate::public_key::PublicKey;
use crate::signature::{self, RSA_BITS, SignatureError};

/// The size of the largest CSR.
pub const CSR_BYTES_MAX: usize = 16 << 10;

const SERVER_AUTH: &str = "serverAuth";
const CLIENT_AUTH: &str = "clientAuth";

/// Why a CSR is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CsrError {
    /// It is larger than [`CSR_BYTES_MAX`].
    #[error("the CSR has {0} bytes, and the limit is {CSR_BYTES_MAX}")]
    TooLarge(usize),
    /// It cannot be read.
    #[error("the CSR cannot be read: {0}")]
    Unreadable(#[from] ReadError),
    /// It has more than [`NAMES_MAX`] names.
    #[error("the CSR has more than {NAMES_MAX} names; request fewer")]
    TooManyNames,
    /// Its key is of an unsupported type or size.
    #[error("the CSR has {0}; use P-256, P-384, P-521, or RSA with 2048 to 8192 bits")]
    UnsupportedKey(String),
    /// Its signature cannot be checked.
    #[error("the CSR cannot be verified: {0}")]
    UnsupportedSignature(SignatureError),
    /// Another key has signed it.
    #[error("the CSR is not signed with its own key")]
    WrongSignature,
}

/// A CSR whose signature has been verified.
#[derive(Debug, Clone)]
pub struct Csr {
    der: Vec<u8>,
    /// The requested subject.
    pub subject: Name,
    /// The requested subject alternative names.
    pub alternative_names: AlternativeNames,
    /// Whether it asks for `CA:TRUE`.
    pub asks_for_ca: bool,
    extended_key_usages: Vec<String>,
    /// The key to certify.
    pub public_key: PublicKey,
    /// The type of that key.
    pub key_type: KeyType,
}

impl Csr {
    /// Reads a file with one CSR, as PEM or DER.
    ///
    /// # Errors
    /// [`CsrError`].
    pub fn read(bytes: &[u8]) -> Result<Self, CsrError> {
        if bytes.len() > CSR_BYTES_MAX {
            return Err(CsrError::TooLarge(bytes.len()));
        }
        let der = Contents::read(bytes)?.into_csr()?;
        let damaged = |what: &str| ReadError::Damaged(format!("{what} is damaged"));
        let (_, request) = X509CertificationRequest::from_der(&der).map_err(|_| damaged("it"))?;
        let info = &request.certification_request_info;
        let public_key =
            PublicKey::from_der(info.subject_pki.raw).ok_or_else(|| damaged("its key"))?;
        let key_type = supported_type(&public_key)?;
        match signature::verify(&der, &public_key) {
            // The signature only proves possession of the key, so collisions of SHA-1 do not matter.
            Ok(()) | Err(SignatureError::Insecure) => {}
            Err(SignatureError::Invalid) => return Err(CsrError::WrongSignature),
            Err(error @ SignatureError::Unsupported(_)) => {
                return Err(CsrError::UnsupportedSignature(error));
            }
        }
        let (mut alternative_names, mut asks_for_ca) = (AlternativeNames::default(), false);
        let mut extended_key_usages = Vec::new();
        for extension in request.requested_extensions().into_iter().flatten() {
            if let ParsedExtension::SubjectAlternativeName(names) = extension {
                alternative_names.extend(&names.general_names);
            } else if let ParsedExtension::BasicConstraints(constraints) = extension {
                asks_for_ca |= constraints.ca;
            } else if let ParsedExtension::ExtendedKeyUsage(usage) = extension {
                extended_key_usages.extend(usage_names(usage));
            } else if let ParsedExtension::ParseError { .. } = extension {
                return Err(damaged("an extension in it").into());
            }
        }
        if alternative_names.names.len() > NAMES_MAX {
            return Err(CsrError::TooManyNames);
        }
        let subject = Name::of(&info.subject);
        Ok(Self {
            der,
            subject,
            alternative_names,
            asks_for_ca,
            extended_key_usages,
            public_key,
            key_type,
        })
    }

    /// The requested extended key usages that `granted` does not include, by their names in OpenSSL.
    pub fn usages_beyond(&self, granted: CertificateUsage) -> Vec<&str> {
        let granted: &[&str] = match granted {
            CertificateUsage::Server => &[SERVER_AUTH],
            CertificateUsage::Client => &[CLIENT_AUTH],
            CertificateUsage::Both => &[SERVER_AUTH, CLIENT_AUTH],
        };
        self.extended_key_usages
            .iter()
            .map(String::as_str)
            .filter(|name| !granted.contains(name))
            .collect()
    }

    /// The CSR as PEM, without anything that surrounded it.
    pub fn to_pem(&self) -> String {
        pem::encode("CERTIFICATE REQUEST", &self.der)
    }
}

fn usage_names(usage: &ExtendedKeyUsage<'_>) -> Vec<String> {
    let known = [
        (usage.any, "anyExtendedKeyUsage"),
        (usage.server_auth, SERVER_AUTH),
        (usage.client_auth, CLIENT_AUTH),
        (usage.code_signing, "codeSigning"),
        (usage.email_protection, "emailProtection"),
        (usage.time_stamping, "timeStamping"),
        (usage.ocsp_signing, "OCSPSigning"),
    ];
    let known = known.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned());
    known.chain(usage.other.iter().map(ToString::to_string)).collect()
}

fn supported_type(key: &PublicKey) -> Result<KeyType, CsrError> {
    match key.key_type() {
        None => Err(CsrError::UnsupportedKey("a key of an unsupported type".to_owned())),
        Some(KeyType::Rsa(bits)) if !RSA_BITS.contains(&bits) => {
            Err(CsrError::UnsupportedKey(format!("an RSA key of {bits} bits")))
        }
        Some(key_type) => Ok(key_type),
    }
}
