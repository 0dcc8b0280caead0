//! The hosts and API keys that an import copies from another server.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// A host that has enrolled on another server.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EnrolledHost {
    /// The ID of the host factory that owns the host, without the account and kind.
    pub host_factory: String,
    /// The annotations, by name.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
    /// The addresses and CIDR ranges from which the host can authenticate. By default, there is no restriction.
    #[serde(default)]
    pub restricted_to: Vec<String>,
}

/// A host that an import has created.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ImportedHost {
    /// The full ID.
    pub id: String,
    /// Its new API key.
    pub api_key: SecretText,
}

/// The API key that a role has on another server.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ExistingApiKey {
    /// A key that Conjur or Conclave has generated.
    pub api_key: SecretText,
}

/// The result of importing an API key, or of its dry run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApiKeyImport {
    /// Whether the role has this key now.
    pub matches: bool,
    /// Whether the role still has the credentials that it was created with, and this key was never imported before.
    pub replaceable: bool,
}
