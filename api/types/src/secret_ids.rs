//! The secret IDs with which hosts log in through Vault's AppRole method.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// Secret IDs to register for a host.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SecretIdRegistration {
    /// The values, each with 16 to 256 characters. Leading and trailing whitespace is ignored.
    pub secret_ids: Vec<SecretText>,
    /// The number of seconds for which they can be used to log in. By default, they do not expire.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u32>,
}

/// A registered secret ID, without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegisteredSecretId {
    /// The name of the secret ID in lists, revocations and audit records.
    pub accessor: String,
    /// The time at which it was registered.
    pub created_at: String,
    /// The time at which it expires, or null if it does not.
    pub expires_at: Option<String>,
    /// Whether it has expired.
    pub expired: bool,
}
