//! Writes and signs certificates, CSRs and CRLs. Names and keys of other certificates are copied byte for
//! byte, because clients compare them that way.

use aws_lc_rs::error::Unspecified;
use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::model::pki::records::Serial;
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use conclave_domain::types::time::Timestamp;
use time::OffsetDateTime;
use yasna::models::{GeneralizedTime, ObjectIdentifier, UTCTime};
use yasna::{DERWriter, Tag, construct_der};

use crate::certificate::Certificate;
use crate::extension::{AUTHORITY_KEY_ID, Extension};
use crate::name::Name;
use crate::path::{Path, PathError};
use crate::pem;
use crate::private_key::PrivateKey;
use crate::public_key::PublicKey;

/// RFC 5280 requires `UTCTime` for these years.
const TWO_DIGIT_YEARS: std::ops::Range<i32> = 1950..2050;
const EXTENSION_REQUEST: [u64; 7] = [1, 2, 840, 113_549, 1, 9, 14];

/// Why a certificate, CSR or CRL cannot be created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Clients would reject the certificate.
    #[error("clients would reject the certificate: {0}")]
    Rejected(#[from] PathError),
    /// The private key does not belong to the CA's certificate.
    #[error("the private key does not belong to {0}")]
    WrongKey(Name),
    /// A name cannot be encoded.
    #[error("the name {0:?} contains characters that are not allowed in a certificate")]
    InvalidName(String),
    /// A date cannot be encoded.
    #[error("a date is outside the years 0 to 9999; check the system clock and the TTL")]
    InvalidDate,
    /// The cryptographic library failed.
    #[error("cannot generate a key or signature")]
    Crypto,
}

impl From<Unspecified> for WriteError {
    fn from(_: Unspecified) -> Self {
        Self::Crypto
    }
}

/// What a certificate may be used for.
#[derive(Debug, Clone, Copy)]
pub enum Purpose<'a> {
    /// It signs certificates and CRLs.
    Ca {
        /// How many CAs may follow below it.
        path_length: Option<u8>,
        /// The domains that it may issue certificates for; empty for all.
        domains: &'a [String],
        /// Where clients find the CRL of its issuer.
        crl_url: Option<&'a str>,
    },
    /// It identifies a TLS peer.
    Leaf {
        /// Its extended key usage, if it has one.
        usage: Option<CertificateUsage>,
        /// Where clients find the CRL.
        crl_url: Option<&'a str>,
    },
}

/// The contents of a certificate. Times are rounded down to whole seconds.
#[derive(Debug, Clone)]
pub struct Template<'a> {
    /// Its serial number; see [`new_serial`].
    pub serial: Serial,
    /// Its subject.
    pub subject: Name,
    /// Its subject alternative names.
    pub names: &'a [SubjectName],
    /// The key that it certifies.
    pub public_key: &'a PublicKey,
    /// The start of its validity.
    pub not_before: Timestamp,
    /// Its expiry.
    pub not_after: Timestamp,
    /// What it may be used for.
    pub purpose: Purpose<'a>,
}

/// A new serial number of 16 bytes: the time in milliseconds, followed by 80 random bits.
///
/// The inventory is sorted by serial number. With the time in front, new certificates are added at its
/// end, which is much cheaper in memory and on disk than at random positions.
///
/// # Errors
/// If the system provides no randomness.
pub fn new_serial(now: Timestamp) -> Result<Serial, WriteError> {
    let mut bytes = [0; 16];
    bytes[..6].copy_from_slice(&now.0.to_be_bytes()[2..]);
    aws_lc_rs::rand::fill(&mut bytes[6..])?;
    // Positive, and always of the same length.
    bytes[0] = bytes[0] & 0x3f | 0x40;
    Serial::from_bytes(&bytes).ok_or(WriteError::Crypto)
}

impl Template<'_> {
    /// Signs the certificate with its own key.
    ///
    /// # Errors
    /// If `key` is not the key in the template, or the template cannot be encoded.
    pub fn self_sign(&self, key: &PrivateKey) -> Result<Certificate, WriteError> {
        if key.public_key() != self.public_key {
            return Err(WriteError::WrongKey(self.subject.clone()));
        }
        self.sign(&self.subject, key, &self.extensions(&self.public_key.identifier())?)
    }

    fn extensions(&self, authority_key_id: &[u8]) -> Result<Vec<Extension>, WriteError> {
        let mut extensions = purpose_extensions(self.purpose, self.public_key);
        extensions.push(Extension::subject_key_id(&self.public_key.identifier()));
        extensions.push(Extension::authority_key_id(authority_key_id));
        extensions.extend(names_extension(self.names, &self.subject)?);
        Ok(extensions)
    }

    fn sign(
        &self,
        issuer: &Name,
        key: &PrivateKey,
        extensions: &[Extension],
    ) -> Result<Certificate, WriteError> {
        let (not_before, not_after) = (date(self.not_before)?, date(self.not_after)?);
        let der = sign(key, |writer| {
            writer.write_sequence(|writer| {
                writer.next().write_tagged(Tag::context(0), |writer| writer.write_u8(2));
                writer.next().write_bigint_bytes(self.serial.significant(), true);
                write_algorithm(writer.next(), key);
                writer.next().write_der(issuer.der());
                writer.next().write_sequence(|writer| {
                    write_time(writer.next(), not_before);
                    write_time(writer.next(), not_after);
                });
                writer.next().write_der(self.subject.der());
                writer.next().write_der(self.public_key.der());
                writer.next().write_tagged(Tag::context(3), |writer| {
                    Extension::write_all(writer, extensions);
                });
            });
        })?;
        Certificate::from_der(&der).map_err(|_| WriteError::Crypto)
    }
}

fn purpose_extensions(purpose: Purpose<'_>, key: &PublicKey) -> Vec<Extension> {
    match purpose {
        Purpose::Ca { path_length, domains, crl_url } => {
            let constraints = (!domains.is_empty()).then(|| Extension::name_constraints(domains));
            let required =
                [Extension::basic_constraints(true, path_length), Extension::ca_key_usage()];
            let point = crl_url.map(Extension::crl_distribution_point);
            required.into_iter().chain(constraints).chain(point).collect()
        }
        Purpose::Leaf { usage, crl_url } => {
            let is_rsa = matches!(key.key_type(), Some(KeyType::Rsa(_)));
            let required = [
                Extension::basic_constraints(false, None),
                Extension::leaf_key_usage(is_rsa, usage.is_none()),
            ];
            let optional =
                [usage.map(Extension::usage), crl_url.map(Extension::crl_distribution_point)];
            required.into_iter().chain(optional.into_iter().flatten()).collect()
        }
    }
}

fn names_extension(names: &[SubjectName], subject: &Name) -> Result<Option<Extension>, WriteError> {
    let is_encodable = |name: &String| name.bytes().all(|byte| byte.is_ascii_graphic());
    if let Some(name) = names.iter().map(SubjectName::value).find(|name| !is_encodable(name)) {
        return Err(WriteError::InvalidName(name));
    }
    Ok((!names.is_empty()).then(|| Extension::subject_names(names, subject.is_empty())))
}

/// A revoked certificate: its serial number, the time of revocation, and the reason code of RFC 5280.
pub type RevokedEntry = (Serial, Timestamp, u8);

/// The contents of a CRL.
#[derive(Debug, Clone, Copy)]
pub struct Crl<'a> {
    /// Its number, which must be greater than that of the previous one.
    pub number: u64,
    /// When it is issued.
    pub this_update: Timestamp,
    /// When the next one is due at the latest.
    pub next_update: Timestamp,
    /// The revoked certificates.
    pub revoked: &'a [RevokedEntry],
}

/// A CA's certificate with its key. Its chain need not be valid, so that it can always revoke.
#[derive(Debug)]
pub struct Signer {
    certificate: Certificate,
    key: PrivateKey,
}

impl Signer {
    /// Pairs a certificate with its key.
    ///
    /// # Errors
    /// [`WriteError::WrongKey`].
    pub fn new(certificate: Certificate, key: PrivateKey) -> Result<Self, WriteError> {
        if certificate.public_key != *key.public_key() {
            return Err(WriteError::WrongKey(certificate.subject));
        }
        Ok(Self { certificate, key })
    }

    /// Signs another root, so that clients that trust only this CA accept that root's certificates. The
    /// result expires no later than either certificate. Validate the new chain before using it.
    /// `crl_url` is where clients find the CRL of this CA.
    ///
    /// # Errors
    /// If the certificate cannot be encoded or signed.
    pub fn cross_sign(
        &self,
        root: &Certificate,
        not_before: Timestamp,
        not_after: Timestamp,
        crl_url: Option<&str>,
    ) -> Result<Certificate, WriteError> {
        let purpose = Purpose::Ca { path_length: None, domains: &[], crl_url };
        let mut extensions = root.extensions();
        extensions.retain(|extension| extension.oid != AUTHORITY_KEY_ID);
        // A legacy root lacks what clients require of an intermediate CA.
        let mut required = purpose_extensions(purpose, &root.public_key);
        required.push(Extension::subject_key_id(&root.key_id()));
        required.push(Extension::authority_key_id(&self.certificate.key_id()));
        required.retain(|one| extensions.iter().all(|known| known.oid != one.oid));
        extensions.append(&mut required);
        let template = Template {
            serial: new_serial(not_before)?,
            subject: root.subject.clone(),
            names: &[],
            public_key: &root.public_key,
            not_before,
            not_after: not_after.min(root.not_after).min(self.certificate.not_after),
            purpose,
        };
        template.sign(&self.certificate.subject, &self.key, &extensions)
    }

    /// Signs a CRL, and returns it as DER.
    ///
    /// # Errors
    /// If it cannot be encoded or signed.
    pub fn sign_crl(&self, crl: &Crl<'_>) -> Result<Vec<u8>, WriteError> {
        let (this_update, next_update) = (date(crl.this_update)?, date(crl.next_update)?);
        let revoked =
            crl.revoked.iter().map(|(serial, at, reason)| Ok((serial, date(*at)?, *reason)));
        let revoked = revoked.collect::<Result<Vec<_>, WriteError>>()?;
        let extensions = [
            Extension::authority_key_id(&self.certificate.key_id()),
            Extension::crl_number(crl.number),
        ];
        sign(&self.key, |writer| {
            writer.write_sequence(|writer| {
                writer.next().write_u8(1);
                write_algorithm(writer.next(), &self.key);
                writer.next().write_der(self.certificate.subject.der());
                write_time(writer.next(), this_update);
                write_time(writer.next(), next_update);
                if !revoked.is_empty() {
                    writer.next().write_sequence(|writer| {
                        for (serial, at, reason) in &revoked {
                            write_revoked(writer.next(), serial, *at, *reason);
                        }
                    });
                }
                writer.next().write_tagged(Tag::context(0), |writer| {
                    Extension::write_all(writer, &extensions);
                });
            });
        })
    }
}

/// A CA with a validated path. It issues only certificates that clients accept.
#[derive(Debug)]
pub struct Issuer {
    signer: Signer,
    path: Path,
}

impl Issuer {
    /// Pairs the CA at the start of a path with its key.
    ///
    /// # Errors
    /// [`WriteError::WrongKey`].
    pub fn new(path: Path, key: PrivateKey) -> Result<Self, WriteError> {
        Ok(Self { signer: Signer::new(path.ca().clone(), key)?, path })
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Signs a certificate and validates it at the time `now`. The certificate expires no later than the
    /// path does.
    ///
    /// # Errors
    /// [`WriteError::Rejected`] if clients would reject it.
    pub fn issue(&self, template: Template<'_>, now: Timestamp) -> Result<Certificate, WriteError> {
        let Signer { certificate: ca, key } = &self.signer;
        let template =
            Template { not_after: template.not_after.min(self.path.not_after()), ..template };
        let certificate = template.sign(&ca.subject, key, &template.extensions(&ca.key_id())?)?;
        self.path.check_issued(&certificate, now)?;
        Ok(certificate)
    }
}

/// Writes a CSR as PEM. With `is_ca`, it asks for a CA that has no CAs below it.
///
/// # Errors
/// If it cannot be encoded or signed.
pub fn write_csr(
    key: &PrivateKey,
    subject: &Name,
    names: &[SubjectName],
    is_ca: bool,
) -> Result<String, WriteError> {
    let mut extensions: Vec<Extension> = names_extension(names, subject)?.into_iter().collect();
    if is_ca {
        extensions.extend(purpose_extensions(
            Purpose::Ca { path_length: Some(0), domains: &[], crl_url: None },
            key.public_key(),
        ));
    }
    let write_request = |writer: DERWriter<'_>| {
        writer.write_sequence(|writer| {
            writer.next().write_oid(&ObjectIdentifier::from_slice(&EXTENSION_REQUEST));
            writer.next().write_set(|writer| Extension::write_all(writer.next(), &extensions));
        });
    };
    let der = sign(key, |writer| {
        writer.write_sequence(|writer| {
            writer.next().write_u8(0);
            writer.next().write_der(subject.der());
            writer.next().write_der(key.public_key().der());
            writer.next().write_tagged_implicit(Tag::context(0), |writer| {
                writer.write_set_of(|writer| {
                    if !extensions.is_empty() {
                        write_request(writer.next());
                    }
                });
            });
        });
    })?;
    Ok(pem::encode("CERTIFICATE REQUEST", &der))
}

fn sign(key: &PrivateKey, write_body: impl FnOnce(DERWriter<'_>)) -> Result<Vec<u8>, WriteError> {
    let body = construct_der(write_body);
    let signature = key.sign(&body)?;
    Ok(construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_der(&body);
            write_algorithm(writer.next(), key);
            writer.next().write_bitvec_bytes(&signature, signature.len() * 8);
        });
    }))
}

fn write_revoked(writer: DERWriter<'_>, serial: &Serial, at: OffsetDateTime, reason: u8) {
    writer.write_sequence(|writer| {
        writer.next().write_bigint_bytes(serial.significant(), true);
        write_time(writer.next(), at);
        // RFC 5280 asks that the reason "unspecified" be omitted.
        if reason != 0 {
            Extension::write_all(writer.next(), &[Extension::reason_code(reason)]);
        }
    });
}

fn write_algorithm(writer: DERWriter<'_>, key: &PrivateKey) {
    writer.write_sequence(|writer| writer.next().write_der(key.signature_algorithm().as_ref()));
}

fn date(at: Timestamp) -> Result<OffsetDateTime, WriteError> {
    let date = OffsetDateTime::from_unix_timestamp(at.seconds()).ok();
    date.filter(|date| date.year() >= 0).ok_or(WriteError::InvalidDate)
}

fn write_time(writer: DERWriter<'_>, at: OffsetDateTime) {
    if TWO_DIGIT_YEARS.contains(&at.year()) {
        writer.write_utctime(&UTCTime::from_datetime(at));
    } else {
        writer.write_generalized_time(&GeneralizedTime::from_datetime(at));
    }
}
