//! The results of policy loads.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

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
    /// Present if a replacement has deleted roles or secrets, or has restored access.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub impact: Option<LoadImpact>,
}

/// What a load deletes and restores. Each list has up to 1,000 items.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoadImpact {
    /// The IDs of the deleted roles.
    pub deleted_roles: Vec<String>,
    /// The IDs of the deleted variables.
    pub deleted_secrets: Vec<String>,
    /// The permits and memberships that a replacement removes, although it keeps their roles and resources.
    pub removed_access: Vec<AccessItem>,
    /// The IDs of the added roles that the policy had before they were deleted.
    pub restored_roles: Vec<String>,
    /// The added permits and memberships that the policy had before they were removed.
    pub restored_access: Vec<AccessItem>,
    /// The number of further items, which exceed the limit or are hidden from the caller.
    pub unlisted: usize,
    /// Whether the history could not be searched completely, so that the load may restore more access.
    pub is_incomplete: bool,
}

/// A permit or membership that a load removes or brings back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccessItem {
    /// The role that loses or regains access.
    pub role: String,
    /// The resource of the permit, or the role of which it is a member.
    pub resource: String,
    /// The privileges of the permit. Empty for a membership.
    pub privileges: Vec<String>,
    /// The index of the earlier change that removed it, if the history has one.
    pub removed_by: Option<u64>,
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
