//! Distinguished names. They are kept and compared as DER, because that is how clients compare them.

use std::fmt;

use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};
use yasna::models::ObjectIdentifier;
use yasna::tags::TAG_SET;

use crate::der::fields;

const COMMON_NAME: u64 = 3;
const ORGANIZATION: u64 = 10;
const ORGANIZATIONAL_UNIT: u64 = 11;

/// The subject or issuer of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Name(Vec<u8>);

impl Name {
    /// The subject of a certificate that has only alternative names.
    pub fn empty() -> Self {
        Self::with_attributes(&[])
    }

    /// A subject with only a common name.
    pub fn with_common_name(common_name: &str) -> Self {
        Self::with_attributes(&[(COMMON_NAME, common_name)])
    }

    /// A subject with an organization, an organizational unit and a common name.
    pub fn in_organization(organization: &str, unit: &str, common_name: &str) -> Self {
        Self::with_attributes(&[
            (ORGANIZATION, organization),
            (ORGANIZATIONAL_UNIT, unit),
            (COMMON_NAME, common_name),
        ])
    }

    fn with_attributes(attributes: &[(u64, &str)]) -> Self {
        Self(yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                for (kind, value) in attributes {
                    writer.next().write_set(|writer| {
                        writer.next().write_sequence(|writer| {
                            writer
                                .next()
                                .write_oid(&ObjectIdentifier::from_slice(&[2, 5, 4, *kind]));
                            writer.next().write_utf8_string(value);
                        });
                    });
                }
            });
        }))
    }

    pub(crate) fn of(name: &X509Name<'_>) -> Self {
        Self(name.as_raw().to_vec())
    }

    pub(crate) fn from_der(der: &[u8]) -> Self {
        Self(der.to_vec())
    }

    /// The name followed by a relative distinguished name with these attributes, which are in DER.
    pub(crate) fn with_rdn(&self, attributes: &[u8]) -> Option<Self> {
        let own = fields(&self.0)?;
        Some(Self(yasna::construct_der(|writer| {
            writer.write_sequence(|writer| {
                for (_, rdn) in &own {
                    writer.next().write_der(rdn);
                }
                writer.next().write_tagged(TAG_SET, |writer| writer.write_der(attributes));
            });
        })))
    }

    pub(crate) fn der(&self) -> &[u8] {
        &self.0
    }

    /// Whether it has no attributes.
    pub fn is_empty(&self) -> bool {
        self.0.len() <= 2
    }

    /// All common names, the most specific one last.
    pub fn common_names(&self) -> Vec<String> {
        let Some(name) = self.parsed() else { return Vec::new() };
        name.iter_common_name().map(text).filter(|name| !name.is_empty()).collect()
    }

    /// The most specific common name.
    pub fn common_name(&self) -> Option<String> {
        self.common_names().pop()
    }

    /// Whether it has more than a common name, such as an organization.
    pub fn has_other_attributes(&self) -> bool {
        self.parsed().is_some_and(|name| {
            name.iter_attributes().count() > name.iter_common_name().take(1).count()
        })
    }

    pub(crate) fn email_addresses(&self) -> Vec<String> {
        self.parsed().map_or_else(Vec::new, |name| name.iter_email().map(text).collect())
    }

    /// Whether it lies in the subtree of `base`. Case, spacing and string types do not matter.
    pub(crate) fn is_within(&self, base: &Self) -> bool {
        self.normalized().zip(base.normalized()).is_some_and(|(own, base)| own.starts_with(&base))
    }

    /// Whether two names differ at most in case, spacing and string types.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        self == other || self.normalized().is_some_and(|own| Some(own) == other.normalized())
    }

    fn normalized(&self) -> Option<Vec<(String, String)>> {
        let normalized = |one: &AttributeTypeAndValue<'_>| {
            let value = text(one).to_lowercase();
            (one.attr_type().to_id_string(), value.split_whitespace().collect::<Vec<_>>().join(" "))
        };
        Some(self.parsed()?.iter_attributes().map(normalized).collect())
    }

    fn parsed(&self) -> Option<X509Name<'_>> {
        X509Name::from_der(&self.0).ok().map(|(_, name)| name)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parsed().map_or(Ok(()), |name| name.fmt(f))
    }
}

/// Decodes the string types of RFC 5280, section 4.1.2.4.
fn text(attribute: &AttributeTypeAndValue<'_>) -> String {
    let value = attribute.attr_value();
    match value.tag() {
        Tag::BmpString => {
            let units = value.data.as_chunks().0.iter().map(|unit| u16::from_be_bytes(*unit));
            char::decode_utf16(units)
                .map(|one| one.unwrap_or(char::REPLACEMENT_CHARACTER))
                .collect()
        }
        Tag::UniversalString => {
            let points = value.data.as_chunks().0.iter().map(|point| u32::from_be_bytes(*point));
            points
                .map(|point| char::from_u32(point).unwrap_or(char::REPLACEMENT_CHARACTER))
                .collect()
        }
        // In practice these contain Latin-1.
        Tag::TeletexString => value.data.iter().copied().map(char::from).collect(),
        _ => String::from_utf8_lossy(value.data).into_owned(),
    }
}
