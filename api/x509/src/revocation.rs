//! Checks a path against certificate revocation lists (RFC 5280, section 6.3).
//!
//! A CRL belongs to the key that has signed it, because a CA that is renewed often keeps its name. The first
//! certificate of a path must be covered by CRLs that have not expired. The CAs above it are rejected only if a CRL
//! lists them, because few roots publish one.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use conclave_domain::types::time::Timestamp;
use x509_parser::asn1_rs::{Any, FromDer as _};
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::num_bigint::BigUint;
use x509_parser::prelude::CertificateRevocationList;
use x509_parser::x509::ReasonCode;

use crate::certificate::Certificate;
use crate::crl_scope::{ALL_REASONS, Scope};
use crate::name::Name;
use crate::path::{CrlProblem, PathError};
use crate::pem::ReadError;
use crate::public_key::PublicKey;
use crate::signature::{self, SignatureError};

const DELTA_INDICATOR: &str = "2.5.29.27";
const ISSUING_DISTRIBUTION_POINT: &str = "2.5.29.28";
/// Most keys for which the result of verifying one CRL is kept.
const VERIFIED_MAX: usize = 16;

/// The CRLs of any number of CAs.
#[derive(Debug, Default)]
pub struct RevocationLists(Vec<List>);

#[derive(Debug)]
struct List {
    der: Vec<u8>,
    issuer: Name,
    key_id: Option<Vec<u8>>,
    this_update: Timestamp,
    next_update: Option<Timestamp>,
    number: Option<BigUint>,
    /// In a delta CRL, the number of the oldest complete CRL that it updates.
    base: Option<BigUint>,
    scope: Scope,
    unknown_critical: Option<String>,
    /// The reasons by serial number.
    entries: HashMap<Vec<u8>, ReasonCode>,
    /// Verifying a signature reads the whole CRL, which can have megabytes.
    verified: Mutex<Vec<(PublicKey, Result<(), SignatureError>)>>,
}

impl RevocationLists {
    /// Parses CRLs in DER.
    ///
    /// # Errors
    /// If one of them is damaged.
    pub fn parse(lists: impl IntoIterator<Item = Vec<u8>>) -> Result<Self, ReadError> {
        let lists: Option<Vec<List>> = lists.into_iter().map(List::parse).collect();
        lists.map(Self).ok_or_else(|| ReadError::Damaged("it contains a malformed CRL".to_owned()))
    }

    /// The issuer and the problem of a CRL that the trusted certificates cannot verify although it concerns them, or
    /// that is the newest of its kind but covers no certificate.
    pub fn problem(&self, trusted: &[&Certificate], now: Timestamp) -> Option<(&Name, CrlProblem)> {
        self.0.iter().find_map(|list| {
            if trusted.iter().any(|ca| list.issuer.is_equivalent(&ca.subject)) {
                if let Err(problem) = list.verify_by_any(trusted) {
                    return Some((&list.issuer, problem));
                }
            } else if trusted.iter().any(|one| list.issuer.is_equivalent(&one.issuer)) {
                return Some((&list.issuer, CrlProblem::UnknownIssuer));
            }
            let mut own =
                self.0.iter().filter(|one| one.issuer == list.issuer && one.key_id == list.key_id);
            let problem = if list.base.is_some() {
                own.all(|one| one.base.is_some()).then_some(CrlProblem::OnlyDelta)
            } else {
                list.problem(now).filter(|_| !own.any(|one| one.replaces(list)))
            };
            Some((&list.issuer, problem?))
        })
    }

    /// Checks that no CRL lists a certificate of a chain, which ends with a root.
    pub(crate) fn check_unlisted(
        &self,
        chain: &[&Certificate],
        now: Timestamp,
    ) -> Result<(), PathError> {
        for (at, certificate) in chain.iter().enumerate() {
            let serial = significant(&certificate.raw_serial);
            for signer in signers(&chain[at..]) {
                if is_listed(&self.newest_of(signer), Some(&signer.public_key), serial, now) {
                    return Err(PathError::Revoked { subject: certificate.subject.clone() });
                }
            }
        }
        // The chain has no key for the CRLs above it, so they are taken at their word.
        let top = chain[chain.len() - 1];
        let above: Vec<&List> = self.named(&top.issuer).collect();
        if is_listed(&above, None, significant(&top.raw_serial), now) && !top.is_self_signed() {
            return Err(PathError::Revoked { subject: top.subject.clone() });
        }
        Ok(())
    }

    /// Checks the signature of every CRL that names a trusted CA of a chain. A damaged one may have listed the chain.
    pub(crate) fn check_signed(
        &self,
        chain: &[&Certificate],
        trusted: &[&Certificate],
    ) -> Result<(), PathError> {
        let known = [trusted, &chain[1..]].concat();
        for ca in chain[1..].iter().filter(|ca| trusted.iter().any(|one| one.subject == ca.subject))
        {
            self.named(&ca.subject).try_for_each(|list| list.verify_by_any(&known)).map_err(
                |problem| PathError::UnverifiedCrl { subject: ca.subject.clone(), problem },
            )?;
        }
        Ok(())
    }

    /// Checks that a CRL would list the first certificate of a chain if it were revoked. Without any CRL,
    /// revocation is not in use.
    pub(crate) fn check_covered(
        &self,
        chain: &[&Certificate],
        now: Timestamp,
    ) -> Result<(), PathError> {
        let (leaf, mut covered, mut problem) = (chain[0], 0, None);
        for signer in signers(chain).filter(|ca| may_sign_crls(ca)) {
            for list in self.newest_of(signer).into_iter().filter(|list| list.base.is_none()) {
                let reasons = list.scope.reasons_for(leaf.is_ca, &leaf.distribution_points);
                let signature = list.verify(&signer.public_key).err().map(CrlProblem::Signature);
                match signature.or_else(|| list.problem(now)) {
                    Some(CrlProblem::Expired(_)) if reasons == 0 => {}
                    Some(found) => problem = Some(found),
                    None => covered |= reasons,
                }
            }
        }
        if covered == ALL_REASONS || self.0.is_empty() {
            return Ok(());
        }
        let problem = problem.unwrap_or_else(|| self.explain_gap(chain));
        Err(PathError::NoCrl { subject: leaf.subject.clone(), problem })
    }

    fn explain_gap(&self, chain: &[&Certificate]) -> CrlProblem {
        let named: Vec<&List> = self.named(&chain[0].issuer).collect();
        let is_own = |list: &&List| {
            signers(chain).any(|ca| may_sign_crls(ca) && list.verify(&ca.public_key).is_ok())
        };
        if chain[0].distribution_points.iter().any(|point| point.is_indirect) {
            CrlProblem::Indirect
        } else if named.is_empty() {
            CrlProblem::Missing
        } else if !named.iter().all(is_own) {
            CrlProblem::OtherKey
        } else if named.iter().all(|list| list.base.is_some()) {
            CrlProblem::OnlyDelta
        } else {
            CrlProblem::Partial
        }
    }

    fn named<'a>(&'a self, issuer: &'a Name) -> impl Iterator<Item = &'a List> {
        self.0.iter().filter(|list| list.issuer.is_equivalent(issuer))
    }

    /// The CRLs that a CA has signed and not replaced. A signature that is too weak to vouch for a certificate
    /// is still a reason to reject one.
    fn newest_of<'a>(&'a self, ca: &'a Certificate) -> Vec<&'a List> {
        let is_signed = |list: &&List| list.verify(&ca.public_key) != Err(SignatureError::Invalid);
        let own: Vec<&List> = self.named(&ca.subject).filter(is_signed).collect();
        let is_replaced = |list: &List| {
            own.iter().any(|other| other.replaces(list) && other.verify(&ca.public_key).is_ok())
        };
        own.iter().copied().filter(|list| !is_replaced(list)).collect()
    }
}

/// The CAs in a chain whose CRLs apply to its first certificate: the issuer, and other keys of the same CA that
/// have certified the issuer's key.
fn signers<'a>(chain: &'a [&'a Certificate]) -> impl Iterator<Item = &'a Certificate> {
    let above = chain[1..].iter().copied();
    above.filter(|ca| ca.subject == chain[0].issuer)
}

fn may_sign_crls(ca: &Certificate) -> bool {
    ca.signs_crls != Some(false)
}

/// Whether the CRLs of one key list a serial number, after their delta CRLs are applied. Only a CRL that `key` verifies
/// can lift a hold.
fn is_listed(lists: &[&List], key: Option<&PublicKey>, serial: &[u8], now: Timestamp) -> bool {
    let lifts_hold = |delta: &List, list: &List| {
        delta.entries.get(serial) == Some(&ReasonCode::RemoveFromCRL)
            && delta.scope == list.scope
            && delta.problem(now).is_none()
            && delta.base.is_some()
            && delta.base <= list.number
            && list.number < delta.number
            && key.is_some_and(|key| delta.verify(key).is_ok())
    };
    lists.iter().any(|list| match list.entries.get(serial).copied() {
        None | Some(ReasonCode::RemoveFromCRL) => false,
        Some(ReasonCode::CertificateHold) => !lists.iter().any(|delta| lifts_hold(delta, list)),
        Some(_) => true,
    })
}

/// A serial number without leading zeros. One that separates a positive number from a negative one stays.
fn significant(mut serial: &[u8]) -> &[u8] {
    while let [0, 0..0x80, ..] = serial {
        serial = &serial[1..];
    }
    serial
}

impl List {
    fn parse(der: Vec<u8>) -> Option<Self> {
        let (_, parsed) = CertificateRevocationList::from_der(&der).ok()?;
        let time = |seconds: i64| Timestamp(seconds.saturating_mul(1000));
        let mut list = Self {
            der: Vec::new(),
            issuer: Name::of(parsed.issuer()),
            key_id: None,
            this_update: time(parsed.last_update().timestamp()),
            next_update: parsed.next_update().map(|next| time(next.timestamp())),
            number: parsed.crl_number().cloned(),
            base: None,
            scope: Scope::COMPLETE,
            unknown_critical: None,
            entries: HashMap::new(),
            verified: Mutex::default(),
        };
        for extension in parsed.extensions() {
            match extension.oid.to_id_string().as_str() {
                ISSUING_DISTRIBUTION_POINT => {
                    list.scope = Scope::read(extension.value, &list.issuer)?;
                }
                DELTA_INDICATOR => {
                    let (_, base) = Any::from_der(extension.value).ok()?;
                    list.base = Some(BigUint::from_bytes_be(base.data));
                }
                _ => list.add_extension(extension),
            }
        }
        for entry in parsed.iter_revoked_certificates() {
            entry.extensions().iter().for_each(|extension| list.add_extension(extension));
            let reason = entry.reason_code().map_or(ReasonCode::Unspecified, |(_, code)| code);
            list.entries.insert(significant(entry.raw_serial()).to_vec(), reason);
        }
        drop(parsed);
        Some(Self { der, ..list })
    }

    fn add_extension(&mut self, extension: &X509Extension<'_>) {
        let parsed = extension.parsed_extension();
        if let ParsedExtension::AuthorityKeyIdentifier(id) = parsed {
            self.key_id = id.key_identifier.as_ref().map(|id| id.0.to_vec());
        } else if extension.critical && (parsed.unsupported() || parsed.error().is_some()) {
            self.unknown_critical = Some(extension.oid.to_id_string());
        }
    }

    fn verify(&self, key: &PublicKey) -> Result<(), SignatureError> {
        let mut verified = self.verified.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, result)) = verified.iter().find(|(known, _)| known == key) {
            return result.clone();
        }
        let result = signature::verify(&self.der, key);
        verified.truncate(VERIFIED_MAX - 1);
        verified.push((key.clone(), result.clone()));
        result
    }

    fn verify_by_any(&self, cas: &[&Certificate]) -> Result<(), CrlProblem> {
        let mut problem = CrlProblem::UnknownKey;
        for ca in cas.iter().filter(|ca| self.issuer.is_equivalent(&ca.subject)) {
            match self.verify(&ca.public_key) {
                Ok(()) => return Ok(()),
                Err(SignatureError::Invalid) => {}
                Err(error) => problem = CrlProblem::Signature(error),
            }
        }
        Err(problem)
    }

    fn replaces(&self, other: &Self) -> bool {
        self.scope == other.scope
            && self.base.is_some() == other.base.is_some()
            && (self.this_update, &self.number) > (other.this_update, &other.number)
    }

    fn problem(&self, now: Timestamp) -> Option<CrlProblem> {
        if self.scope.is_indirect {
            Some(CrlProblem::Indirect)
        } else if let Some(oid) = &self.unknown_critical {
            Some(CrlProblem::CriticalExtension(oid.clone()))
        } else {
            self.next_update.filter(|next| *next <= now).map(CrlProblem::Expired)
        }
    }
}
