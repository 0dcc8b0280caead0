//! Issuers of dynamic secrets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// An issuer.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Issuer {
    /// Its account.
    pub account: String,
    /// When it was created.
    pub created_at: String,
    /// Its credentials, with the secret masked.
    pub data: Value,
    /// Its name.
    pub id: String,
    /// The longest lifetime of its secrets, in seconds.
    pub max_ttl: u32,
    /// When it was last changed.
    pub modified_at: String,
    /// Its type, such as `aws`.
    pub r#type: String,
}

/// The issuers of an account.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Issuers {
    /// The issuers.
    pub issuers: Vec<Issuer>,
}

/// An issuer, with `projection=minimal`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MaxTtl {
    /// The longest lifetime of its secrets, in seconds.
    pub max_ttl: u32,
}
