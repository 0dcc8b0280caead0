//! Names in certificates of services: how they are written, which are valid, and which a pattern
//! allows.

use std::fmt;
use std::net::IpAddr;

/// Most names in one certificate.
pub const NAMES_MAX: usize = 100;

/// Longest DNS name.
const DNS_BYTES_MAX: usize = 253;
/// Longest SPIFFE id.
const SPIFFE_BYTES_MAX: usize = 2048;

/// A subject alternative name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SubjectName {
    /// A URI, such as a SPIFFE id.
    Uri(String),
    /// A DNS name in lower case.
    Dns(String),
    /// An IP address.
    Address(IpAddr),
}

/// As in the inventory.
impl fmt::Display for SubjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uri(uri) => write!(f, "URI:{uri}"),
            Self::Dns(name) => write!(f, "DNS:{name}"),
            Self::Address(address) => write!(f, "IP:{address}"),
        }
    }
}

impl SubjectName {
    /// Reads a name as the inventory writes it.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        match kind {
            "URI" => Some(Self::Uri(name.to_owned())),
            "DNS" => Some(Self::Dns(name.to_owned())),
            "IP" => name.parse().ok().map(Self::Address),
            _ => None,
        }
    }

    /// An IP address, or else a DNS name.
    pub fn host(text: &str) -> Self {
        text.parse().map_or_else(|_| Self::Dns(text.to_ascii_lowercase()), Self::Address)
    }

    /// The name without its kind.
    pub fn value(&self) -> String {
        match self {
            Self::Uri(text) | Self::Dns(text) => text.clone(),
            Self::Address(address) => address.to_string(),
        }
    }

    /// Whether certificates may have it: a DNS name in lower case, with `*` only as the whole first
    /// label above at least two others, or a SPIFFE id.
    pub fn is_valid(&self) -> bool {
        match self {
            Self::Uri(uri) => SpiffeId::parse(uri).is_some(),
            Self::Dns(name) => is_dns_name(name),
            Self::Address(_) => true,
        }
    }
}

fn is_label(label: &str) -> bool {
    (1..=63).contains(&label.len())
        && !label.starts_with('-')
        && !label.ends_with('-')
        && label.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}

fn is_dns_name(name: &str) -> bool {
    let (labels, labels_min) = match name.strip_prefix("*.") {
        Some(rest) => (rest, 2),
        None => (name, 1),
    };
    // A name whose last label is a number is an address to many clients.
    let is_address = labels.rsplit('.').next().is_some_and(|last| last.parse::<u32>().is_ok());
    name.len() <= DNS_BYTES_MAX
        && !is_address
        && labels.split('.').count() >= labels_min
        && labels.split('.').all(is_label)
}

/// A valid SPIFFE ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpiffeId<'a> {
    /// Its trust domain.
    pub trust_domain: &'a str,
    /// Its path without the leading slash; empty for the ID of a trust domain.
    pub path: &'a str,
}

impl<'a> SpiffeId<'a> {
    /// Parses a URI by the rules of the SPIFFE ID standard.
    pub fn parse(uri: &'a str) -> Option<Self> {
        let rest = uri.strip_prefix("spiffe://")?;
        let (domain, path) =
            rest.split_once('/').map_or((rest, None), |(one, path)| (one, Some(path)));
        let is_domain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"-_.".contains(&b);
        let is_valid = uri.len() <= SPIFFE_BYTES_MAX
            && (1..=255).contains(&domain.len())
            && domain.bytes().all(is_domain)
            && path.is_none_or(|path| path.split('/').all(Self::is_segment));
        is_valid.then(|| Self { trust_domain: domain, path: path.unwrap_or_default() })
    }

    /// Whether a text is valid as one segment of the path.
    pub fn is_segment(text: &str) -> bool {
        !matches!(text, "" | "." | "..")
            && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
    }
}

/// Whether a pattern covers a DNS name: `db.example.com` itself, `.example.com` whatever is below.
pub fn covers_dns(pattern: &str, name: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let Some(above) = pattern.strip_prefix('.') else { return pattern == name };
    match name.strip_prefix("*.") {
        Some(base) => base == above || base.ends_with(&pattern),
        None => name.ends_with(&pattern),
    }
}

/// Whether a wildcard name stands for another name, too.
pub fn stands_for(wildcard: &str, name: &str) -> bool {
    let base = wildcard.strip_prefix("*.");
    base.is_some_and(|base| name.split_once('.').is_some_and(|(_, rest)| rest == base))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_all_clients_accept_are_valid() {
        let dns = |name: &str| SubjectName::Dns(name.to_owned()).is_valid();
        for good in
            ["db", "db.example.com", "*.example.com", "xn--bcher-kva.example", "3com.example"]
        {
            assert!(dns(good), "{good}");
        }
        for bad in [
            "",
            ".",
            "db.",
            ".db",
            "Db.example.com",
            "*",
            "*.com",
            "a.*.example.com",
            "a*.example.com",
            "-a.example",
            "a_b.example",
            "10.0.0.1",
            "a..b",
            "b\u{fc}cher.example",
        ] {
            assert!(!dns(bad), "{bad}");
        }
        let uri = |text: &str| SubjectName::Uri(text.to_owned()).is_valid();
        assert!(uri("spiffe://corp.example/host/App_1"));
        assert!(uri("spiffe://corp.example"));
        for bad in [
            "https://corp.example/",
            "spiffe://",
            "spiffe://Corp/a",
            "spiffe://corp/",
            "spiffe://corp/a//b",
            "spiffe://corp/../a",
            "spiffe://corp:8/a",
            "spiffe://corp/a?b",
            "spiffe://corp/a%20b",
        ] {
            assert!(!uri(bad), "{bad}");
        }
    }

    #[test]
    fn patterns_cover_whole_labels_only() {
        assert!(covers_dns("db.corp.example", "db.corp.example"));
        assert!(!covers_dns("db.corp.example", "a.db.corp.example"));
        assert!(covers_dns(".Corp.example", "a.b.corp.example"));
        assert!(!covers_dns(".corp.example", "corp.example"));
        assert!(!covers_dns(".corp.example", "evilcorp.example"));
        assert!(covers_dns(".corp.example", "*.corp.example"));
        assert!(covers_dns(".corp.example", "*.a.corp.example"));
        assert!(!covers_dns("db.corp.example", "*.db.corp.example"));
        assert!(stands_for("*.corp.example", "a.corp.example"));
        assert!(!stands_for("*.corp.example", "a.b.corp.example"));
        assert!(!stands_for("corp.example", "a.corp.example"));
    }

    #[test]
    fn names_are_read_as_the_inventory_writes_them() {
        for text in ["URI:spiffe://x/a", "DNS:db", "IP:10.0.0.1", "IP:::1"] {
            assert_eq!(
                SubjectName::parse(text).map(|name| name.to_string()).as_deref(),
                Some(text)
            );
        }
        assert_eq!(SubjectName::parse("mail:x"), None);
        assert_eq!(SubjectName::parse("IP:x"), None);
    }
}
