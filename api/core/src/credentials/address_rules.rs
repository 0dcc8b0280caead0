//! Checks from which addresses a role may log in.

use std::net::IpAddr;

use conclave_domain::records::Credential;
use ipnet::IpNet;

/// Error text when a role may not authenticate from the client's address.
pub const ORIGIN_NOT_ALLOWED: &str =
    "CONJ00003E User is not authorized to login from the current origin";

/// Whether a role with these credentials may authenticate from an address.
pub fn is_address_allowed(credential: &Credential, from: IpAddr) -> bool {
    let ranges = &credential.restricted_to;
    ranges.is_empty() || ranges.iter().any(|range| range.contains(&from))
}

/// Whether a role is disabled: LDAP Sync disables people by allowing no address at all. Logins and
/// tokens without an address check of their own must check this too.
pub fn is_disabled(credential: &Credential) -> bool {
    let ranges = &credential.restricted_to;
    let is_nowhere = |range: &IpNet| {
        range.addr().is_unspecified() && range.prefix_len() == range.max_prefix_len()
    };
    !ranges.is_empty() && ranges.iter().all(is_nowhere)
}
