//! Labels that bind sealed values to what they belong to, for values without a resource of their own.

use conclave_domain::model::records::IssuerKey;
use conclave_domain::types::id::{AccountName, ResourceId, RoleId};

/// The label of an account's private token-signing key.
pub(crate) fn signing_key_label(account: &AccountName) -> String {
    format!("token-signing key of {account}")
}

/// The label of a host factory's tokens.
pub fn host_factory_token_label(factory: &ResourceId) -> String {
    format!("host factory token of {factory}")
}

/// The label of an issuer's credentials.
pub fn issuer_label(key: &IssuerKey) -> String {
    format!("issuer {} of {}", key.issuer, key.account)
}

/// The label of the seed of a user's authenticator app.
pub fn totp_seed_label(user: &RoleId) -> String {
    format!("TOTP seed of {user}")
}

/// The label of the URL and the signing key of a group's webhook.
pub fn webhook_label(group: &RoleId) -> String {
    format!("webhook of {group}")
}
