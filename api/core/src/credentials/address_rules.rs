//! Checks from which addresses a role may log in.

use std::net::IpAddr;

use conclave_domain::model::records::Credential;

/// Error text when a role may not authenticate from the client's address.
pub const ORIGIN_NOT_ALLOWED: &str =
    "CONJ00003E User is not authorized to login from the current origin";

/// Whether a role with these credentials may authenticate from an address.
pub fn is_address_allowed(credential: &Credential, from: IpAddr) -> bool {
    let ranges = &credential.restricted_to;
    ranges.is_empty() || ranges.iter().any(|range| range.contains(&from))
}
