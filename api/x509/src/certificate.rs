//! A parsed certificate.

use std::collections::HashSet;

use aws_lc_rs::digest::{SHA256, digest};
use conclave_domain::model::pki::records::Serial;
use conclave_domain::rules::pki::policy::profile::CertificateUsage;
use conclave_domain::types::time::Timestamp;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::oid_registry::OID_X509_EXT_CRL_DISTRIBUTION_POINTS;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::X509Version;

use crate::alternative_names::AlternativeNames;
use crate::constraints::NameConstraints;
use crate::crl_scope::DistributionPoint;
use crate::extension::Extension;
use crate::name::Name;
use crate::pem::{self, ReadError};
use crate::policies::Policies;
use crate::public_key::PublicKey;
use crate::signature::{self, SignatureError, Signed};

/// A certificate. Parsing it does not validate it; see [`crate::Trust`].
#[derive(Debug, Clone)]
pub struct Certificate {
    der: Vec<u8>,
    /// Its subject.
    pub subject: Name,
    /// The subject of its issuer.
    pub issuer: Name,
    /// Its serial number, as it is encoded.
    pub raw_serial: Vec<u8>,
    /// The start of its validity.
    pub not_before: Timestamp,
    /// Its expiry.
    pub not_after: Timestamp,
    /// Its public key.
    pub public_key: PublicKey,
    /// Its subject alternative names.
    pub alternative_names: AlternativeNames,
    /// The identifier of its issuer's key.
    pub authority_key_id: Option<Vec<u8>>,
    /// Whether its basic constraints say `CA:TRUE`.
    pub is_ca: bool,
    /// Whether its key usage includes `keyCertSign`; `None` if it has no key usage.
    pub signs_certificates: Option<bool>,
    /// Whether its key usage includes `cRLSign`; `None` if it has no key usage.
    pub signs_crls: Option<bool>,
    /// Whether its key usage includes `digitalSignature`; `None` if it has no key usage.
    pub signs_data: Option<bool>,
    pub(crate) subject_key_id: Option<Vec<u8>>,
    pub(crate) path_length: Option<u32>,
    /// Whether its extended key usage includes servers, and clients.
    pub(crate) extended_usage: Option<(bool, bool)>,
    pub(crate) name_constraints: NameConstraints,
    /// The OID of a critical extension that this crate does not know.
    pub(crate) unknown_critical: Option<String>,
    /// The OID of an extension that is repeated, or that affects validation and cannot be read.
    pub(crate) malformed_extension: Option<String>,
    pub(crate) policies: Policies,
    pub(crate) distribution_points: Vec<DistributionPoint>,
    pub(crate) is_version_1: bool,
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Self) -> bool {
        self.der == other.der
    }
}

/// Certificates as one PEM text.
pub fn to_pem<'a>(certificates: impl IntoIterator<Item = &'a Certificate>) -> String {
    certificates.into_iter().map(Certificate::to_pem).collect()
}

impl Certificate {
    /// Parses a certificate.
    ///
    /// # Errors
    /// If it is damaged, or followed by other data.
    pub fn from_der(der: &[u8]) -> Result<Self, ReadError> {
        let damaged = || ReadError::Damaged("it contains a malformed certificate".to_owned());
        let ([], parsed) = X509Certificate::from_der(der).map_err(|_| damaged())? else {
            return Err(damaged());
        };
        let time = |seconds: i64| Timestamp(seconds.saturating_mul(1000));
        let mut certificate = Self {
            der: der.to_vec(),
            subject: Name::of(parsed.subject()),
            issuer: Name::of(parsed.issuer()),
            raw_serial: parsed.raw_serial().to_vec(),
            not_before: time(parsed.validity().not_before.timestamp()),
            not_after: time(parsed.validity().not_after.timestamp()),
            public_key: PublicKey::from_der(parsed.public_key().raw).ok_or_else(damaged)?,
            alternative_names: AlternativeNames::default(),
            authority_key_id: None,
            is_ca: false,
            signs_certificates: None,
            signs_crls: None,
            signs_data: None,
            subject_key_id: None,
            path_length: None,
            extended_usage: None,
            name_constraints: NameConstraints::default(),
            unknown_critical: None,
            malformed_extension: malformed_extension(parsed.extensions()),
            policies: Policies::default(),
            distribution_points: Vec::new(),
            is_version_1: parsed.version() == X509Version::V1,
        };
        parsed.extensions().iter().for_each(|extension| certificate.add_extension(extension));
        Ok(certificate)
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the other extensions do not affect validation"
    )]
    fn add_extension(&mut self, extension: &X509Extension<'_>) {
        if extension.oid == OID_X509_EXT_CRL_DISTRIBUTION_POINTS
            && let Some(points) = DistributionPoint::read_all(extension.value, &self.issuer)
        {
            self.distribution_points = points;
            return;
        }
        match extension.parsed_extension() {
            ParsedExtension::SubjectAlternativeName(names) => {
                self.alternative_names.extend(&names.general_names);
            }
            ParsedExtension::SubjectKeyIdentifier(id) => self.subject_key_id = Some(id.0.to_vec()),
            ParsedExtension::AuthorityKeyIdentifier(id) => {
                self.authority_key_id = id.key_identifier.as_ref().map(|id| id.0.to_vec());
            }
            ParsedExtension::BasicConstraints(basic) => {
                (self.is_ca, self.path_length) = (basic.ca, basic.path_len_constraint);
            }
            ParsedExtension::KeyUsage(usage) => {
                self.signs_certificates = Some(usage.key_cert_sign());
                self.signs_crls = Some(usage.crl_sign());
                self.signs_data = Some(usage.digital_signature());
            }
            ParsedExtension::ExtendedKeyUsage(usage) => {
                self.extended_usage =
                    Some((usage.any || usage.server_auth, usage.any || usage.client_auth));
            }
            ParsedExtension::NameConstraints(constraints) => {
                self.name_constraints = NameConstraints::of(constraints);
            }
            ParsedExtension::CertificatePolicies(all) => {
                self.policies.asserted =
                    all.iter().map(|one| one.policy_id.to_id_string()).collect();
            }
            ParsedExtension::PolicyMappings(all) => {
                let pairs = all.mappings.iter().map(|one| {
                    (
                        one.issuer_domain_policy.to_id_string(),
                        one.subject_domain_policy.to_id_string(),
                    )
                });
                self.policies.mappings = pairs.collect();
            }
            ParsedExtension::PolicyConstraints(constraints) => {
                self.policies.require_explicit = constraints.require_explicit_policy;
                self.policies.inhibit_mapping = constraints.inhibit_policy_mapping;
            }
            ParsedExtension::InhibitAnyPolicy(inhibit) => {
                self.policies.inhibit_any = Some(inhibit.skip_certs);
            }
            ParsedExtension::UnsupportedExtension { .. } | ParsedExtension::ParseError { .. }
                if extension.critical =>
            {
                self.unknown_critical = Some(extension.oid.to_id_string());
            }
            _ => {}
        }
    }

    /// The certificate as DER.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// The certificate as PEM.
    pub fn to_pem(&self) -> String {
        pem::encode("CERTIFICATE", &self.der)
    }

    /// The URLs in its CRL distribution points.
    pub fn crl_urls(&self) -> Vec<String> {
        self.distribution_points.iter().flat_map(DistributionPoint::urls).collect()
    }

    /// The SHA-256 digest of the certificate.
    pub fn fingerprint(&self) -> Vec<u8> {
        digest(&SHA256, &self.der).as_ref().to_vec()
    }

    /// Its serial number; `None` if that is longer than RFC 5280 allows.
    pub fn serial(&self) -> Option<Serial> {
        Serial::from_bytes(&self.raw_serial)
    }

    /// Its subject key identifier, or one derived from its key if it has none.
    pub fn key_id(&self) -> Vec<u8> {
        self.subject_key_id.clone().unwrap_or_else(|| self.public_key.identifier())
    }

    /// The TLS peers that may use it; `None` if it is for neither servers nor clients.
    pub fn usage(&self) -> Option<CertificateUsage> {
        match self.extended_usage {
            None | Some((true, true)) => Some(CertificateUsage::Both),
            Some((true, false)) => Some(CertificateUsage::Server),
            Some((false, true)) => Some(CertificateUsage::Client),
            Some((false, false)) => None,
        }
    }

    /// Whether two certificates have the same content. Their bytes may still differ, because anyone can
    /// turn an ECDSA signature into a second valid one.
    pub fn has_same_content(&self, other: &Self) -> bool {
        let content = |one: &Self| Signed::parse(&one.der).map(|signed| signed.message.to_vec());
        content(self).is_some_and(|own| Some(own) == content(other))
    }

    /// Whether its issuer's name and key identifier are those of `issuer`. The signature is not checked.
    pub fn names_issuer(&self, issuer: &Self) -> bool {
        let ids = self.authority_key_id.as_ref().zip(issuer.subject_key_id.as_ref());
        self.issuer == issuer.subject && ids.is_none_or(|(wanted, id)| wanted == id)
    }

    /// Verifies that `issuer` has signed it.
    ///
    /// # Errors
    /// [`SignatureError::Invalid`] also if it names another issuer.
    pub fn verify_issuer(&self, issuer: &Self) -> Result<(), SignatureError> {
        if !self.names_issuer(issuer) {
            return Err(SignatureError::Invalid);
        }
        signature::verify(&self.der, &issuer.public_key)
    }

    /// Whether it is a root. Clients do not check a root's own signature, so its algorithm does not matter.
    pub fn is_self_signed(&self) -> bool {
        self.verify_issuer(self) != Err(SignatureError::Invalid)
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether nothing suggests that it was meant to be a CA.
    pub(crate) fn is_for_end_entity(&self) -> bool {
        !self.is_ca && self.signs_certificates != Some(true)
    }

    /// An upper bound for the number of its names to which name constraints apply.
    pub(crate) fn name_count(&self) -> usize {
        let (names, subject) = (&self.alternative_names, &self.subject);
        let in_subject = 1 + subject.common_names().len() + subject.email_addresses().len();
        names.names.len() + names.others.len() + in_subject
    }

    pub(crate) fn extensions(&self) -> Vec<Extension> {
        let Ok((_, parsed)) = X509Certificate::from_der(&self.der) else { return Vec::new() };
        let copy = |extension: &X509Extension<'_>| Extension {
            oid: extension.oid.iter().into_iter().flatten().collect(),
            critical: extension.critical,
            value: extension.value.to_vec(),
        };
        parsed.extensions().iter().map(copy).collect()
    }
}

fn malformed_extension(extensions: &[X509Extension<'_>]) -> Option<String> {
    let mut seen = HashSet::new();
    let malformed = extensions.iter().find(|one| {
        // Key usage, alternative names, basic and name constraints, extended key usage, and policy constraints.
        let restricts =
            matches!(one.oid.as_bytes(), [0x55, 0x1d, 15 | 17 | 19 | 30 | 37 | 33 | 36 | 54]);
        !seen.insert(one.oid.as_bytes()) || restricts && one.parsed_extension().error().is_some()
    });
    malformed.map(|extension| extension.oid.to_id_string())
}
