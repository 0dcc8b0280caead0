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
    /// Warnings about statements that might not have the intended effect.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A new user or host.
#[derive(Serialize, JsonSchema)]
pub struct CreatedRole {
    /// The role ID.
    pub id: String,
    /// The role's API key. Returned to the web console only after reauthentication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_key: Option<SecretText>,
}

fn by_id<S: Serializer>(roles: &[CreatedRole], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(roles.iter().map(|role| (&role.id, role)))
}
