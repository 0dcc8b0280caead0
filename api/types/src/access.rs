//! Who has a privilege on a resource, and why.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A page of the roles that have a privilege on a resource.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Access {
    /// The total number of roles across all pages.
    pub count: usize,
    /// The privilege.
    pub privilege: String,
    /// The log index of the state. It is present only if the request specifies `at`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// The roles, sorted by ID.
    pub roles: Vec<RoleAccess>,
}

/// A role and the grants that give it the privilege.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "each is a field of the response")]
pub struct RoleAccess {
    /// A shortest chain of grants, from the role to the resource.
    pub chain: Vec<GrantStep>,
    /// Whether other grants also give the privilege.
    pub has_other_chains: bool,
    /// Whether the role is a disabled user or host. It is not reported for the past, or for a role that is not visible.
    #[serde(default)]
    pub is_disabled: bool,
    /// Whether part of the chain is omitted because it is not visible to the caller.
    pub is_partly_hidden: bool,
    /// Whether the chain was truncated because of its length.
    #[serde(default)]
    pub is_truncated: bool,
    /// The ID of the role.
    pub role: String,
}

/// One grant in a chain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GrantStep {
    /// The kind of grant, such as `member` or `permit`.
    pub grant: String,
    /// The ID of the target role or resource. For an inherited permit, it is the ID of the folder.
    pub of: String,
    /// The policy that declares the grant.
    pub policy: Option<String>,
    /// Present if the grant is a temporary membership.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub temporary: Option<TemporaryGrant>,
}

/// A temporary membership in a chain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TemporaryGrant {
    /// The ID of its request.
    pub request: String,
    /// When it expires.
    pub expires_at: String,
    /// The users who approved or granted it. Only with `at`.
    pub approvers: Vec<String>,
    /// The reason of its request. Only with `at`.
    pub reason: Option<String>,
}
