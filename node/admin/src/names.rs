//! The rules for the names of nodes, and for the names in their certificates.

use std::net::IpAddr;

use rustls_pki_types::DnsName;

/// The limit of a DNS label.
const NODE_NAME_BYTES_MAX: usize = 63;

/// Checks the name of a node.
///
/// # Errors
/// How to fix it.
pub fn check_node_name(name: &str) -> Result<(), String> {
    let fits = (1..=NODE_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        && !name.starts_with('-')
        && !name.ends_with('-');
    if fits {
        return Ok(());
    }
    Err(format!(
        "use 1 to {NODE_NAME_BYTES_MAX} letters, digits and hyphens, with no hyphen at the start or end"
    ))
}

/// Whether a certificate can contain this name, which may start with a wildcard.
pub fn is_valid_pattern(name: &str) -> bool {
    is_valid_name(name.strip_prefix("*.").unwrap_or(name))
}

/// Whether this is a DNS name or an address that a client can connect to.
pub fn is_valid_name(name: &str) -> bool {
    match name.parse::<IpAddr>() {
        Ok(address) => !address.is_unspecified(),
        Err(_) => DnsName::try_from(name).is_ok(),
    }
}
