//! What the ways to a certificate have in common: requests, rights and names, chains, and the port to
//! the node, which has the keys.

pub(crate) mod chain;
pub(crate) mod csr;
pub(crate) mod fetches;
pub(crate) mod inventory;
pub(crate) mod key_format;
pub mod port;
pub(crate) mod rules;

use crate::wire::base64;

/// The id of a key for tokens of workloads, in their header and in the bundle.
pub fn token_key_id(public_key: &[u8]) -> String {
    base64::encode_url(&crate::digest::sha256(public_key)[..16])
}

/// Whether two certificates say the same. Their bytes may differ all the same: anybody can turn an ECDSA
/// signature into a second valid one.
pub fn is_same_certificate(one: &[u8], other: &[u8]) -> bool {
    match [one, other].map(x509_parser::parse_x509_certificate) {
        [Ok((_, one)), Ok((_, other))] => {
            one.tbs_certificate.as_ref() == other.tbs_certificate.as_ref()
        }
        _ => false,
    }
}
