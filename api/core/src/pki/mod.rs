//! What the ways to a certificate have in common: requests, rights and names, chains, and the port to
//! the node, which has the keys.

pub mod chain;
pub mod crls;
pub mod fetches;
pub mod inventory;
pub mod mesh_settings;
pub mod port;
pub mod rules;

use crate::wire::base64;

/// The id of a key for tokens of workloads, in their header and in the bundle.
pub fn token_key_id(public_key: &[u8]) -> String {
    base64::encode_url(&conclave_domain::types::digest::sha256(public_key)[..16])
}
