//! Counts of resources, and grants between roles.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The number of items in a list.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Count {
    /// The number of items.
    pub count: usize,
}

/// The number of resources under a prefix, in total and by branch.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BranchCounts {
    /// The number of branches, including those that are not listed.
    pub branch_count: usize,
    /// The branches, sorted by name.
    pub branches: Vec<BranchCount>,
    /// The number of resources.
    pub count: usize,
}

/// The number of resources in a branch.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BranchCount {
    /// The number of items.
    pub count: usize,
    /// The name of the branch.
    pub name: String,
}

/// A grant of one role to another.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Edge {
    /// The member.
    pub child: String,
    /// The role that is granted.
    pub parent: String,
}

/// The permits and ownerships of a role and of the roles that it holds, on resources that the caller can see.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HeldAccess {
    /// Up to 1,000 items, beginning with the role's own. The resources that a policy owns are not listed.
    pub items: Vec<HeldPrivileges>,
    /// Whether there are more.
    pub is_truncated: bool,
}

/// The privileges that one role has on one resource or folder.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HeldPrivileges {
    /// The ID of the resource or folder.
    pub resource: String,
    /// The names of the privileges, or `*` for the owner.
    pub privileges: Vec<String>,
    /// The role that has the permit or is the owner.
    pub holder: String,
}
