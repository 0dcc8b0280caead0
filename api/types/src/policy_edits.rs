//! Requests for generated policy.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The changes to generate policy for.
#[derive(Deserialize, JsonSchema)]
pub struct PolicyEdits {
    /// The changes.
    pub edits: Vec<PolicyEdit>,
    /// The policy for declarations, deletions and grants. Defaults to the nearest policy that contains them all.
    pub branch: Option<String>,
}

/// One change. IDs have the form `ACCOUNT:KIND:ID`, also in the body of a policy.
#[derive(Deserialize, JsonSchema)]
#[serde(tag = "op", rename_all = "lowercase", deny_unknown_fields)]
pub enum PolicyEdit {
    /// Declare a record. A host gets an API key.
    Declare {
        /// The ID of the record.
        id: String,
        /// The annotations, by name.
        #[serde(default)]
        annotations: BTreeMap<String, String>,
        /// For a policy, the changes inside it, in the same format as `edits`.
        #[serde(default)]
        #[schemars(with = "Vec<serde_json::Value>")]
        body: Vec<Self>,
    },
    /// Delete a record.
    Delete {
        /// The ID of the record.
        id: String,
    },
    /// Grant privileges.
    Permit(PrivilegesEdit),
    /// Revoke privileges.
    Deny(PrivilegesEdit),
    /// Add a member to a role.
    Grant(MemberEdit),
    /// Remove a member from a role.
    Revoke(MemberEdit),
}

/// The privileges of a role on a resource.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PrivilegesEdit {
    /// The ID of the role.
    pub role: String,
    /// The names of the privileges.
    pub privileges: Vec<String>,
    /// The ID of the resource, or of a folder, such as `demo:folder:shop/prod`.
    pub resource: String,
}

/// A member of a role.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberEdit {
    /// The ID of the role, usually a group.
    pub role: String,
    /// The ID of the member.
    pub member: String,
}

/// A generated policy document.
#[derive(Serialize, JsonSchema)]
pub struct GeneratedLoad {
    /// The policy to load the document into.
    pub branch: String,
    /// The load mode: `load` (POST) or `update` (PATCH).
    pub mode: &'static str,
    /// The YAML document.
    pub policy: String,
}
