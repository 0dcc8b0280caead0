//! Certification path validation (RFC 5280, section 6).
//!
//! A path is valid only if OpenSSL and Go would both accept it. Unlike webpki, they apply the validity,
//! path length and name constraints of the root. They differ on self-issued certificates, which count
//! towards the path length here as they do in Go. Certificate policies and CRLs apply only to the
//! certificates of peers; see [`crate::TrustStore`].

use conclave_domain::model::pki::names::SubjectName;
use conclave_domain::rules::pki::policy::profile::{CertificateUsage, KeyType};
use conclave_domain::types::time::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::certificate::Certificate;
use crate::constraints::Candidate;
use crate::name::Name;
use crate::signature::{RSA_BITS, SignatureError};

/// Most certificates in a path.
const DEPTH_MAX: usize = 16;
/// Most signatures that the search for one path verifies.
const SIGNATURES_MAX: usize = 100;

/// Why clients would reject a certificate. `subject` is the certificate at fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum PathError {
    #[error("the issuer of {subject} is missing: add {issuer} to the chain")]
    UnknownIssuer { subject: Name, issuer: Name },
    #[error("{subject} is not signed by {issuer}, although it names that issuer")]
    WrongIssuer { subject: Name, issuer: Name },
    #[error("{subject} cannot be verified: {error}")]
    Signature { subject: Name, error: SignatureError },
    #[error("{subject} is not valid before {}", date(*.not_before))]
    NotYetValid { subject: Name, not_before: Timestamp },
    #[error("{subject} expired on {}", date(*.not_after))]
    Expired { subject: Name, not_after: Timestamp },
    #[error("{subject} is not a CA: it lacks basicConstraints with CA:TRUE")]
    NotCa { subject: Name },
    #[error("the key usage of {subject} does not allow signing certificates: it lacks keyCertSign")]
    KeyUsage { subject: Name },
    #[error(
        "the path length of {subject} allows {allowed} CAs below it, and this chain has {needed}"
    )]
    PathLength { subject: Name, allowed: u32, needed: usize },
    #[error(
        "the path length of {subject} allows {allowed} CAs below it, and exempting self-issued \
         certificates from that limit is not supported"
    )]
    SelfIssuedPathLength { subject: Name, allowed: u32 },
    #[error(
        "{subject} names its issuer with another case, spacing or string type than the CA's \
         certificate does, which is not supported; have it reissued"
    )]
    IssuerEncoding { subject: Name },
    #[error("{subject} has name constraints of the type {kind}, which are not supported")]
    UnsupportedConstraint { subject: Name, kind: &'static str },
    #[error("the extension {oid} of {subject} is malformed or repeated")]
    MalformedExtension { subject: Name, oid: String },
    #[error("{subject} does not have a certificate policy that its CAs allow")]
    Policy { subject: Name },
    #[error(
        "{subject} is a CA certificate, which is not supported as a client certificate; use one \
         with CA:FALSE"
    )]
    CaAsClient { subject: Name },
    #[error("{subject} is revoked")]
    Revoked { subject: Name },
    #[error("no CRL covers {subject}: {problem}")]
    NoCrl { subject: Name, problem: CrlProblem },
    #[error("for {subject}, {problem}")]
    UnverifiedCrl { subject: Name, problem: CrlProblem },
    #[error("the name constraints of {subject} do not allow certificates for {name}")]
    NameConstraint { subject: Name, name: String },
    #[error("the extended key usage of {subject} does not allow certificates for TLS {peers}")]
    ExtendedKeyUsage { subject: Name, peers: &'static str },
    #[error("{subject} has the critical extension {oid}, which clients do not support")]
    CriticalExtension { subject: Name, oid: String },
    #[error("the RSA key of {subject} has {bits} bits, and at least 2048 bits are required")]
    WeakKey { subject: Name, bits: u16 },
    #[error("{subject} is not part of the chain; remove it")]
    Stray { subject: Name },
    #[error("the chain is too long, or has too many certificates with the same name")]
    TooComplex,
}

/// Why the CRLs of a CA do not show whether a certificate is revoked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum CrlProblem {
    #[error("the CRL of its issuer is missing; add it")]
    Missing,
    #[error("the CRL expired on {}; provide a current one", date(*.0))]
    Expired(Timestamp),
    #[error("the CRL cannot be verified: {0}")]
    Signature(SignatureError),
    #[error(
        "the CRL is not signed by its issuer's key, or that key lacks cRLSign, and a separate key \
         for CRLs is not supported; add the CRL that this key has signed"
    )]
    OtherKey,
    #[error(
        "a CRL names this CA but is not signed by any of its trusted keys; remove the CRL, or add \
         the CA certificate whose key has signed it"
    )]
    UnknownKey,
    #[error(
        "the CRL cannot be verified because the certificate of this CA is missing; add the \
         certificate, or remove the CRL"
    )]
    UnknownIssuer,
    #[error("the CRLs are limited to other certificates or to some reasons; add the complete CRL")]
    Partial,
    #[error("there is only a delta CRL; add the complete CRL that it updates")]
    OnlyDelta,
    #[error("indirect CRLs are not supported; provide a CRL that the CA issues only for itself")]
    Indirect,
    #[error("the CRL has the critical extension {0}, which is not supported")]
    CriticalExtension(String),
}

fn date(at: Timestamp) -> String {
    let date = OffsetDateTime::from_unix_timestamp(at.seconds()).ok();
    date.and_then(|date| date.format(&Rfc3339).ok()).unwrap_or_default()
}

/// What a client trusts, and what it is sent.
#[derive(Debug, Clone, Copy)]
pub struct Trust<'a> {
    /// The certificates at which a path may end. They need not be self-signed.
    pub roots: &'a [Certificate],
    /// Other certificates that a path may use, in any order.
    pub intermediates: &'a [Certificate],
    /// The time of validation.
    pub now: Timestamp,
    /// Whether a root may lack the basic constraints and the key usage of a CA.
    pub accepts_legacy_roots: bool,
}

/// A validated path from a CA to a root.
#[derive(Debug, Clone)]
pub struct Path {
    /// The CA first, the root last. Never empty.
    certificates: Vec<Certificate>,
    accepts_legacy_roots: bool,
}

impl<'a> Trust<'a> {
    /// Trust in roots that must be proper CAs.
    pub fn new(roots: &'a [Certificate], intermediates: &'a [Certificate], now: Timestamp) -> Self {
        Self { roots, intermediates, now, accepts_legacy_roots: false }
    }

    /// Validates an end-entity certificate, and returns the path of its issuer.
    ///
    /// # Errors
    /// Why clients would reject it.
    pub fn validate_leaf(&self, leaf: &'a Certificate) -> Result<Path, PathError> {
        let mut chain =
            self.search(leaf, &|chain| self.check(chain, Start::Leaf(leaf.extended_usage)))?;
        chain.remove(0);
        Ok(self.path(chain))
    }

    /// Validates a CA that is to issue certificates, and returns its path.
    ///
    /// # Errors
    /// Why clients would reject its certificates.
    pub fn validate_ca(&self, ca: &'a Certificate) -> Result<Path, PathError> {
        if self.roots.contains(ca) {
            return self.check(&[ca], Start::Ca).map(|()| self.path(vec![ca.clone()]));
        }
        Ok(self.path(self.search(ca, &|chain| self.check(chain, Start::Ca))?))
    }

    /// Finds a chain from `first` to a root that has valid signatures and passes `check`.
    pub(crate) fn search(
        &self,
        first: &'a Certificate,
        check: &dyn Fn(&[&Certificate]) -> Result<(), PathError>,
    ) -> Result<Vec<Certificate>, PathError> {
        let mut search = Search { trust: self, chain: vec![first], check, signatures: 0 };
        search.extend()?;
        Ok(search.chain.into_iter().cloned().collect())
    }

    fn check(&self, chain: &[&Certificate], start: Start) -> Result<(), PathError> {
        check_chain(chain, start, self.now, self.accepts_legacy_roots)
    }

    fn path(&self, certificates: Vec<Certificate>) -> Path {
        Path { certificates, accepts_legacy_roots: self.accepts_legacy_roots }
    }
}

/// What a chain starts with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Ca,
    /// An end entity, with the extended key usage that its CAs must allow: for servers, and for clients.
    Leaf(Option<(bool, bool)>),
}

/// A depth-first search for a valid path.
struct Search<'a, 'b> {
    trust: &'b Trust<'a>,
    chain: Vec<&'a Certificate>,
    check: &'b dyn Fn(&[&Certificate]) -> Result<(), PathError>,
    signatures: usize,
}

impl<'a> Search<'a, '_> {
    fn extend(&mut self) -> Result<(), PathError> {
        let last = self.chain[self.chain.len() - 1];
        let mut failure: Option<PathError> = None;
        let roots = self.trust.roots.iter().map(|root| (root, true));
        for (issuer, is_root) in
            roots.chain(self.trust.intermediates.iter().map(|one| (one, false)))
        {
            let is_same = |known: &&Certificate| {
                known.subject == issuer.subject && known.public_key == issuer.public_key
            };
            if issuer.subject != last.issuer || !is_root && self.chain.iter().any(is_same) {
                continue;
            }
            match self.try_issuer(last, issuer, is_root) {
                Ok(()) => return Ok(()),
                Err(PathError::TooComplex) => return Err(PathError::TooComplex),
                Err(error) if failure.as_ref().map(relevance) < Some(relevance(&error)) => {
                    failure = Some(error);
                }
                Err(_) => {}
            }
        }
        Err(failure.unwrap_or_else(|| self.missing_issuer(last)))
    }

    fn missing_issuer(&self, last: &Certificate) -> PathError {
        let (subject, issuer) = (last.subject.clone(), last.issuer.clone());
        let mut all = self.trust.roots.iter().chain(self.trust.intermediates);
        // The key identifier spares most certificates the costly comparison of names.
        let is_meant = |one: &Certificate| {
            one.subject_key_id == last.authority_key_id
                && one.subject != issuer
                && one.subject.is_equivalent(&issuer)
        };
        if all.any(is_meant) {
            PathError::IssuerEncoding { subject }
        } else {
            PathError::UnknownIssuer { subject, issuer }
        }
    }

    fn try_issuer(
        &mut self,
        last: &Certificate,
        issuer: &'a Certificate,
        is_root: bool,
    ) -> Result<(), PathError> {
        self.signatures += 1;
        if self.signatures > SIGNATURES_MAX || self.chain.len() == DEPTH_MAX {
            return Err(PathError::TooComplex);
        }
        verify_signature(last, issuer)?;
        self.chain.push(issuer);
        let result = if is_root { (self.check)(&self.chain) } else { self.extend() };
        if result.is_err() {
            self.chain.pop();
        }
        result
    }
}

/// The further a search got, the better its error explains the failure.
fn relevance(error: &PathError) -> u8 {
    if matches!(error, PathError::WrongIssuer { .. }) {
        0
    } else if matches!(error, PathError::UnknownIssuer { .. }) {
        1
    } else {
        2
    }
}

fn verify_signature(certificate: &Certificate, issuer: &Certificate) -> Result<(), PathError> {
    let subject = || certificate.subject.clone();
    certificate.verify_issuer(issuer).map_err(|error| match error {
        SignatureError::Invalid => {
            PathError::WrongIssuer { subject: subject(), issuer: issuer.subject.clone() }
        }
        SignatureError::Insecure | SignatureError::Unsupported(_) => {
            PathError::Signature { subject: subject(), error }
        }
    })
}

/// Checks everything but the signatures of a chain that ends with a root.
pub(crate) fn check_chain(
    chain: &[&Certificate],
    start: Start,
    now: Timestamp,
    accepts_legacy_roots: bool,
) -> Result<(), PathError> {
    let first_ca = usize::from(start != Start::Ca);
    for (position, certificate) in chain.iter().enumerate() {
        check_certificate(certificate, now)?;
        let Some(cas_below) = position.checked_sub(first_ca) else { continue };
        let is_root = position == chain.len() - 1;
        if !(is_root && accepts_legacy_roots) {
            check_ca(certificate, is_root)?;
        }
        check_path_length(certificate, cas_below).map_err(|error| {
            let counted =
                chain[first_ca..position].iter().filter(|ca| !ca.is_self_issued()).count();
            match certificate.path_length {
                Some(allowed) if counted <= allowed as usize => PathError::SelfIssuedPathLength {
                    subject: certificate.subject.clone(),
                    allowed,
                },
                Some(_) | None => error,
            }
        })?;
        for (at, below) in chain[..position].iter().enumerate() {
            check_names(certificate, below, at < first_ca)?;
        }
        if let Start::Leaf(usage) = start {
            check_usage(certificate, usage)?;
        }
    }
    Ok(())
}

pub(crate) fn check_certificate(
    certificate: &Certificate,
    now: Timestamp,
) -> Result<(), PathError> {
    let subject = || certificate.subject.clone();
    let (not_before, not_after) = (certificate.not_before, certificate.not_after);
    if now.seconds() > not_after.seconds() {
        return Err(PathError::Expired { subject: subject(), not_after });
    }
    if now < not_before {
        return Err(PathError::NotYetValid { subject: subject(), not_before });
    }
    if let Some(oid) = &certificate.unknown_critical {
        return Err(PathError::CriticalExtension { subject: subject(), oid: oid.clone() });
    }
    if let Some(KeyType::Rsa(bits)) = certificate.public_key.key_type()
        && bits < *RSA_BITS.start()
    {
        return Err(PathError::WeakKey { subject: subject(), bits });
    }
    Ok(())
}

fn check_ca(ca: &Certificate, is_root: bool) -> Result<(), PathError> {
    // Version 1 has no extensions, so such a certificate is a CA only by being trusted as one.
    let is_version_1_root = is_root && ca.is_version_1 && ca.is_self_issued();
    if !ca.is_ca && !is_version_1_root {
        return Err(PathError::NotCa { subject: ca.subject.clone() });
    }
    if ca.signs_certificates == Some(false) {
        return Err(PathError::KeyUsage { subject: ca.subject.clone() });
    }
    Ok(())
}

fn check_path_length(ca: &Certificate, needed: usize) -> Result<(), PathError> {
    match ca.path_length {
        Some(allowed) if (allowed as usize) < needed => {
            Err(PathError::PathLength { subject: ca.subject.clone(), allowed, needed })
        }
        Some(_) | None => Ok(()),
    }
}

fn check_names(ca: &Certificate, below: &Certificate, is_leaf: bool) -> Result<(), PathError> {
    if ca.name_constraints.count() == 0 {
        return Ok(());
    }
    let names = &below.alternative_names;
    // Clients fall back to the common name of a certificate without DNS names.
    let uses_common_name =
        is_leaf && !names.names.iter().any(|name| matches!(name, SubjectName::Dns(_)));
    // OpenSSL takes an IP address for a DNS name here, too.
    let is_host_name = |name: &String| {
        name.contains('.')
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    let is_refused = |name: &String| {
        let as_dns = SubjectName::Dns(name.to_ascii_lowercase());
        uses_common_name
            && is_host_name(name)
            && !ca.name_constraints.allows(Candidate::Alternative(&as_dns))
    };
    if let Some(name) = below.subject.common_names().into_iter().find(is_refused) {
        let name = format!(
            "the common name {name}, which clients treat as a DNS name if there is no other"
        );
        return Err(PathError::NameConstraint { subject: ca.subject.clone(), name });
    }
    let in_subject = below.subject.email_addresses();
    let addresses =
        names.email_addresses.iter().chain(&in_subject).map(|address| Candidate::Email(address));
    let has_own_subject = !below.subject.is_empty() && (is_leaf || !below.is_self_issued());
    let subject = has_own_subject.then_some(Candidate::Directory(&below.subject));
    let directories = names.directories.iter().map(Candidate::Directory).chain(subject);
    let mut candidates =
        names.names.iter().map(Candidate::Alternative).chain(addresses).chain(directories);
    candidates.try_for_each(|name| check_name(ca, name))
}

fn check_name(ca: &Certificate, name: Candidate<'_>) -> Result<(), PathError> {
    if ca.name_constraints.allows(name) {
        return Ok(());
    }
    Err(PathError::NameConstraint { subject: ca.subject.clone(), name: name.to_string() })
}

/// RFC 5280 does not require this, but clients apply the extended key usage of a CA to its certificates.
pub(crate) fn check_usage(
    ca: &Certificate,
    of_leaf: Option<(bool, bool)>,
) -> Result<(), PathError> {
    let peers = match (of_leaf, ca.extended_usage) {
        (Some((true, _)), Some((false, _))) => "servers",
        (Some((_, true)), Some((_, false))) => "clients",
        (None, Some((false, false))) => "servers or clients",
        _ => return Ok(()),
    };
    Err(PathError::ExtendedKeyUsage { subject: ca.subject.clone(), peers })
}

impl Path {
    /// Validates a CA against a chain in any order. The path ends with a root, or with the highest CA in the chain.
    ///
    /// # Errors
    /// Why clients would reject the CA's certificates.
    pub fn find(
        ca: &Certificate,
        chain: &[Certificate],
        now: Timestamp,
        accepts_legacy_roots: bool,
    ) -> Result<Self, PathError> {
        Trust { roots: &Self::highest(chain), intermediates: chain, now, accepts_legacy_roots }
            .validate_ca(ca)
    }

    /// The certificates of a chain that are self-signed, or whose issuer is not in it.
    pub fn highest(chain: &[Certificate]) -> Vec<Certificate> {
        let has_issuer = |one: &Certificate| {
            chain.iter().any(|other| other != one && other.subject == one.issuer)
        };
        chain.iter().filter(|one| !has_issuer(one) || one.is_self_signed()).cloned().collect()
    }

    /// Checks that a chain has no certificates other than those of the path, and cross-signed copies of them.
    ///
    /// # Errors
    /// [`PathError::Stray`].
    pub fn check_uses_all(&self, chain: &[Certificate]) -> Result<(), PathError> {
        let is_used = |one: &Certificate| {
            self.certificates.iter().any(|known| known.public_key == one.public_key)
        };
        chain
            .iter()
            .find(|one| !is_used(one))
            .map_or(Ok(()), |stray| Err(PathError::Stray { subject: stray.subject.clone() }))
    }

    /// All certificates, from the CA to the root.
    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// The CA at its start.
    pub fn ca(&self) -> &Certificate {
        &self.certificates[0]
    }

    /// The root at its end.
    pub fn root(&self) -> &Certificate {
        &self.certificates[self.certificates.len() - 1]
    }

    /// The certificates that a server sends after its own: all but the root.
    pub fn intermediates(&self) -> &[Certificate] {
        &self.certificates[..self.certificates.len() - 1]
    }

    /// When the first of its certificates expires.
    pub fn not_after(&self) -> Timestamp {
        self.certificates.iter().map(|one| one.not_after).fold(self.ca().not_after, Timestamp::min)
    }

    /// Checks that the CA may issue certificates for a name.
    ///
    /// # Errors
    /// [`PathError::NameConstraint`].
    pub fn check_name(&self, name: &SubjectName) -> Result<(), PathError> {
        self.certificates.iter().try_for_each(|ca| check_name(ca, Candidate::Alternative(name)))
    }

    /// Checks that the CA may issue certificates with this usage.
    ///
    /// # Errors
    /// [`PathError::ExtendedKeyUsage`].
    pub fn check_usage(&self, usage: CertificateUsage) -> Result<(), PathError> {
        let peers = (usage != CertificateUsage::Client, usage != CertificateUsage::Server);
        self.certificates.iter().try_for_each(|ca| check_usage(ca, Some(peers)))
    }

    /// Checks that this many CAs may follow below the CA.
    ///
    /// # Errors
    /// [`PathError::PathLength`].
    pub fn check_cas_below(&self, count: usize) -> Result<(), PathError> {
        self.certificates
            .iter()
            .enumerate()
            .try_for_each(|(at, ca)| check_path_length(ca, at + count))
    }

    /// Validates a certificate that another program claims to have issued with the CA.
    ///
    /// # Errors
    /// Why clients would reject it.
    pub fn validate_issued(
        &self,
        certificate: &Certificate,
        now: Timestamp,
    ) -> Result<(), PathError> {
        verify_signature(certificate, self.ca())?;
        self.check_issued(certificate, now)
    }

    /// As [`Path::validate_issued`], for a certificate that was just signed with the CA's key.
    pub(crate) fn check_issued(
        &self,
        certificate: &Certificate,
        now: Timestamp,
    ) -> Result<(), PathError> {
        let chain: Vec<&Certificate> =
            std::iter::once(certificate).chain(&self.certificates).collect();
        let start =
            if certificate.is_ca { Start::Ca } else { Start::Leaf(certificate.extended_usage) };
        check_chain(&chain, start, now, self.accepts_legacy_roots)
    }
}
