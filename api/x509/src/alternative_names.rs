//! The subject alternative names of a certificate or CSR.

use std::net::IpAddr;

use conclave_domain::pki::names::SubjectName;
use x509_parser::extensions::GeneralName;

/// Subject alternative names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AlternativeNames {
    /// The DNS names in lower case, the IP addresses and the URIs.
    pub names: Vec<SubjectName>,
    /// Descriptions of the names of other types, such as email addresses.
    pub others: Vec<String>,
    pub(crate) email_addresses: Vec<String>,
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
            }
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
