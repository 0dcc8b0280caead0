//! Bodies of Vault's API.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The error for a path that no engine serves.
pub const NO_MOUNT: &str = "no secrets engine is mounted at this path; Conclave supports the KV, PKI, database \
    and AWS engines, so check the path, or add the annotation kv/version to its policy";

/// An error in Vault's format.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VaultErrors {
    /// The error message.
    pub errors: Vec<String>,
}
