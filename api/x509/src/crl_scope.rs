//! Which certificates a CRL covers: the distribution points of certificates and of CRLs (RFC 5280, sections
//! 4.2.1.13 and 5.2.5).
//!
//! x509-parser skips the parts of these extensions that it cannot read, which would widen a scope.

use x509_parser::asn1_rs::Any;

use crate::der::{fields, items};
use crate::name::Name;

/// The reasons for a revocation, as the first 16 bits of `ReasonFlags`.
pub(crate) const ALL_REASONS: u16 = 0x7f80;
const DIRECTORY_NAME: u32 = 4;
const URI: u32 = 6;

#[derive(Debug, Clone)]
enum PointName {
    Directory(Name),
    /// A name of another type, usually a URL, as DER.
    Other(Vec<u8>),
}

impl PartialEq for PointName {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Directory(own), Self::Directory(other)) => own.is_equivalent(other),
            (Self::Other(own), Self::Other(other)) => own == other,
            _ => false,
        }
    }
}

/// Where a certificate's issuer publishes its status.
#[derive(Debug, Clone)]
pub(crate) struct DistributionPoint {
    names: Vec<PointName>,
    reasons: u16,
    /// Whether another CA issues the CRL.
    pub(crate) is_indirect: bool,
}

impl DistributionPoint {
    /// Reads the extension `cRLDistributionPoints`.
    pub(crate) fn read_all(der: &[u8], issuer: &Name) -> Option<Vec<Self>> {
        fields(der)?.iter().map(|(_, point)| Self::read(point, issuer)).collect()
    }

    fn read(der: &[u8], issuer: &Name) -> Option<Self> {
        let mut point = Self { names: Vec::new(), reasons: ALL_REASONS, is_indirect: false };
        for (field, _) in fields(der)? {
            match field.tag().0 {
                0 => point.names = read_names(&field, issuer)?,
                1 => point.reasons = read_reasons(&field),
                2 => point.is_indirect = true,
                _ => return None,
            }
        }
        Some(point)
    }

    /// Those of its names that are URIs.
    pub(crate) fn urls(&self) -> impl Iterator<Item = String> {
        self.names.iter().filter_map(|name| {
            let PointName::Other(der) = name else { return None };
            let (name, _) = items(der)?.pop()?;
            (name.tag().0 == URI).then(|| String::from_utf8_lossy(name.data).into_owned())
        })
    }
}

/// The certificates and the reasons that a CRL covers.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Scope {
    /// Empty if the CRL is not limited to a distribution point.
    names: Vec<PointName>,
    has_leaves: bool,
    has_cas: bool,
    reasons: u16,
    /// Whether it may list the certificates of other CAs.
    pub(crate) is_indirect: bool,
}

impl Scope {
    pub(crate) const COMPLETE: Self = Self {
        names: Vec::new(),
        has_leaves: true,
        has_cas: true,
        reasons: ALL_REASONS,
        is_indirect: false,
    };

    /// Reads the extension `issuingDistributionPoint`.
    pub(crate) fn read(der: &[u8], issuer: &Name) -> Option<Self> {
        let mut scope = Self::COMPLETE;
        for (field, _) in fields(der)? {
            let is_set = field.data != [0];
            match field.tag().0 {
                0 => scope.names = read_names(&field, issuer)?,
                1 => scope.has_cas &= !is_set,
                2 => scope.has_leaves &= !is_set,
                3 => scope.reasons = read_reasons(&field),
                4 => scope.is_indirect = is_set,
                // Attribute certificates only.
                5 if is_set => (scope.has_leaves, scope.has_cas) = (false, false),
                5 => {}
                _ => return None,
            }
        }
        Some(scope)
    }

    /// The reasons for which the CRL would list a certificate.
    pub(crate) fn reasons_for(&self, is_ca: bool, points: &[DistributionPoint]) -> u16 {
        let has_type = if is_ca { self.has_cas } else { self.has_leaves };
        if !has_type {
            return 0;
        }
        if self.names.is_empty() {
            return self.reasons;
        }
        let named = points.iter().filter(|point| {
            !point.is_indirect && point.names.iter().any(|name| self.names.contains(name))
        });
        self.reasons & named.fold(0, |all, point| all | point.reasons)
    }
}

fn read_names(field: &Any<'_>, issuer: &Name) -> Option<Vec<PointName>> {
    let choices = items(field.data)?;
    let [(choice, _)] = choices.as_slice() else { return None };
    if choice.tag().0 == 1 {
        return Some(vec![PointName::Directory(issuer.with_rdn(choice.data)?)]);
    }
    let names = items(choice.data).filter(|names| !names.is_empty())?;
    let names = names.iter().map(|(name, der)| match name.tag().0 {
        DIRECTORY_NAME => PointName::Directory(Name::from_der(name.data)),
        _ => PointName::Other(der.to_vec()),
    });
    Some(names.collect())
}

fn read_reasons(bits: &Any<'_>) -> u16 {
    // The first byte counts the unused bits.
    let byte = |at: usize| bits.data.get(at).copied().unwrap_or_default();
    u16::from_be_bytes([byte(1), byte(2)]) & ALL_REASONS
}
