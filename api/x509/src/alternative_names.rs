//! The subject alternative names of a certificate or CSR.

use std::net::IpAddr;

use conclave_domain::model::pki::names::SubjectName;
use x509_parser::extensions::GeneralName;

use crate::name::Name;

/// Subject alternative names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AlternativeNames {
    /// The DNS names in lower case, the IP addresses and the URIs.
    pub names: Vec<SubjectName>,
    /// Descriptions of the names of other types, such as email addresses.
    pub others: Vec<String>,
    pub(crate) email_addresses: Vec<String>,
    pub(crate) directories: Vec<Name>,
    /// The types of the names that cannot be compared with a name constraint.
    pub(crate) opaque_types: Vec<&'static str>,
}

impl AlternativeNames {
    pub(crate) fn extend(&mut self, names: &[GeneralName<'_>]) {
        for name in names {
            if let Some(name) = subject_name(name) {
                self.names.push(name);
                continue;
            }
            if let GeneralName::RFC822Name(address) = name {
                self.email_addresses.push((*address).to_owned());
            } else if let GeneralName::DirectoryName(directory) = name {
                self.directories.push(Name::of(directory));
            }
            self.opaque_types.extend(opaque_type(name));
            self.others.push(name.to_string());
        }
    }

    /// The URIs among the names.
    pub fn uris(&self) -> impl Iterator<Item = &str> {
        self.names.iter().filter_map(|name| match name {
            SubjectName::Uri(uri) => Some(uri.as_str()),
            SubjectName::Dns(_) | SubjectName::Address(_) => None,
        })
    }

    /// The DNS names and IP addresses among the names.
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        self.names
            .iter()
            .filter(|name| !matches!(name, SubjectName::Uri(_)))
            .map(SubjectName::value)
    }
}

/// The type of a name, if its structure is not known to this crate.
pub(crate) fn opaque_type(name: &GeneralName<'_>) -> Option<&'static str> {
    match name {
        GeneralName::OtherName(..) => Some("otherName"),
        GeneralName::X400Address(_) => Some("x400Address"),
        GeneralName::EDIPartyName(_) => Some("ediPartyName"),
        GeneralName::RegisteredID(_) => Some("registeredID"),
        GeneralName::RFC822Name(_)
        | GeneralName::DNSName(_)
        | GeneralName::DirectoryName(_)
        | GeneralName::URI(_)
        | GeneralName::IPAddress(_)
        | GeneralName::Invalid(..) => None,
    }
}

fn subject_name(name: &GeneralName<'_>) -> Option<SubjectName> {
    if let GeneralName::URI(uri) = name {
        Some(SubjectName::Uri((*uri).to_owned()))
    } else if let GeneralName::DNSName(dns) = name {
        Some(SubjectName::Dns(dns.to_ascii_lowercase()))
    } else if let GeneralName::IPAddress(bytes) = name {
        let v4 = <[u8; 4]>::try_from(*bytes).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
            .ok()
            .map(SubjectName::Address)
    } else {
        None
    }
}
