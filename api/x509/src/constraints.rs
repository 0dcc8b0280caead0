//! Name constraints (RFC 5280, section 4.2.1.10).

use std::fmt;
use std::net::IpAddr;

use conclave_domain::model::pki::names::{SubjectName, stands_for};
use x509_parser::extensions::{self, GeneralName, GeneralSubtree};

use crate::alternative_names::opaque_type;
use crate::name::Name;

/// A name to check.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Candidate<'a> {
    Alternative(&'a SubjectName),
    Email(&'a str),
    Directory(&'a Name),
}

impl fmt::Display for Candidate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alternative(name) => f.write_str(&name.value()),
            Self::Email(address) => f.write_str(address),
            Self::Directory(name) => write!(f, "the subject \"{name}\""),
        }
    }
}

#[derive(Debug, Clone)]
enum Subtree {
    Dns(String),
    Uri(String),
    Email(String),
    /// An address followed by its mask.
    Network(Vec<u8>),
    Directory(Name),
    /// A type of name that cannot be compared.
    Opaque(&'static str),
}

/// The names that a CA and all CAs below it may certify.
#[derive(Debug, Clone, Default)]
pub(crate) struct NameConstraints {
    permitted: Vec<Subtree>,
    excluded: Vec<Subtree>,
}

impl NameConstraints {
    pub(crate) fn of(extension: &extensions::NameConstraints<'_>) -> Self {
        let convert = |subtrees: &Option<Vec<GeneralSubtree<'_>>>| {
            subtrees.iter().flatten().filter_map(|subtree| Subtree::of(&subtree.base)).collect()
        };
        Self {
            permitted: convert(&extension.permitted_subtrees),
            excluded: convert(&extension.excluded_subtrees),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.permitted.len() + self.excluded.len()
    }

    pub(crate) fn restricts_opaque(&self, kind: &str) -> bool {
        let mut all = self.permitted.iter().chain(&self.excluded);
        all.any(|subtree| matches!(subtree, Subtree::Opaque(own) if *own == kind))
    }

    pub(crate) fn allows(&self, name: Candidate<'_>) -> bool {
        let mut verdicts =
            self.permitted.iter().filter_map(|subtree| subtree.contains(name)).peekable();
        let is_permitted = verdicts.peek().is_none() || verdicts.any(|contains| contains);
        is_permitted && !self.excluded.iter().any(|subtree| subtree.overlaps(name))
    }
}

impl Subtree {
    fn of(name: &GeneralName<'_>) -> Option<Self> {
        match name {
            GeneralName::DNSName(domain) => Some(Self::Dns(domain.to_ascii_lowercase())),
            GeneralName::URI(domain) => Some(Self::Uri(domain.to_ascii_lowercase())),
            GeneralName::RFC822Name(address) => Some(Self::Email(address.to_ascii_lowercase())),
            GeneralName::IPAddress(network) => Some(Self::Network(network.to_vec())),
            GeneralName::DirectoryName(name) => Some(Self::Directory(Name::of(name))),
            GeneralName::OtherName(..)
            | GeneralName::X400Address(_)
            | GeneralName::EDIPartyName(_)
            | GeneralName::RegisteredID(_)
            | GeneralName::Invalid(..) => opaque_type(name).map(Self::Opaque),
        }
    }

    /// `None` if the name is of another type.
    fn contains(&self, name: Candidate<'_>) -> Option<bool> {
        Some(match (self, name) {
            (Self::Dns(domain), Candidate::Alternative(SubjectName::Dns(name))) => {
                domain.is_empty()
                    || is_host_in(name, domain)
                    || is_host_in(name, &format!(".{domain}"))
            }
            (Self::Uri(domain), Candidate::Alternative(SubjectName::Uri(uri))) => {
                is_host_in(&host_of(uri).to_ascii_lowercase(), domain)
            }
            (Self::Network(network), Candidate::Alternative(SubjectName::Address(address))) => {
                is_in_network(*address, network)
            }
            (Self::Email(base), Candidate::Email(address)) => {
                let address = address.to_ascii_lowercase();
                *base == address
                    || address.rsplit_once('@').is_some_and(|(_, host)| is_host_in(host, base))
            }
            (Self::Directory(base), Candidate::Directory(name)) => name.is_within(base),
            _ => return None,
        })
    }

    /// A wildcard is also excluded if it matches an excluded name.
    fn overlaps(&self, name: Candidate<'_>) -> bool {
        let is_matched = matches!((self, name), (Self::Dns(excluded), Candidate::Alternative(SubjectName::Dns(name)))
            if stands_for(name, excluded));
        is_matched || self.contains(name) == Some(true)
    }
}

/// `example.com` matches that host, and `.example.com` every host below it.
fn is_host_in(host: &str, domain: &str) -> bool {
    if domain.starts_with('.') {
        host.len() > domain.len() && host.ends_with(domain)
    } else {
        host == domain
    }
}

fn host_of(uri: &str) -> &str {
    let rest = uri.split_once("://").map_or("", |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    host.split(':').next().unwrap_or_default()
}

fn is_in_network(address: IpAddr, network: &[u8]) -> bool {
    let address = match address {
        IpAddr::V4(v4) => v4.octets().to_vec(),
        IpAddr::V6(v6) => v6.octets().to_vec(),
    };
    let (base, mask) = network.split_at(network.len() / 2);
    base.len() == address.len()
        && address.iter().zip(base).zip(mask).all(|((byte, base), mask)| byte & mask == base & mask)
}
