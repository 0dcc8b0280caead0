//! The results of policy loads.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Serialize, Serializer};

use crate::field::SecretText;

/// The result of a policy load.
#[derive(Serialize, JsonSchema)]
pub struct PolicyLoaded {
    /// The new users and hosts, by ID.
    #[serde(serialize_with = "by_id")]
    #[schemars(with = "BTreeMap<String, CreatedRole>")]
    pub created_roles: Vec<CreatedRole>,
    /// The new version of the policy.
    pub version: u32,
    /// Statements that probably do not do what was intended.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A new user or host.
#[derive(Serialize, JsonSchema)]
pub struct CreatedRole {
    /// Its ID.
    pub id: String,
    /// Its API key. The web console does not receive it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_key: Option<SecretText>,
}

fn by_id<S: Serializer>(roles: &[CreatedRole], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(roles.iter().map(|role| (&role.id, role)))
}
