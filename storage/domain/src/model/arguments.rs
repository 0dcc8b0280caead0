//! The sender of a command, and the arguments that belong to no row.

use serde::{Deserialize, Serialize};

use crate::types::digest::Digest;
use crate::types::id::{ResourceId, RoleId};

/// Who sent the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actor {
    /// A role, proven by an access token or by its credentials.
    Role(RoleId),
    /// A node of the cluster acting for itself or for the operator on its machine.
    Node,
}

/// How a policy text is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoadMode {
    /// POST: adds, never changes or removes.
    Append,
    /// PATCH: adds and changes, removes only what `!delete`, `!deny` and `!revoke` name.
    Update,
    /// PUT: removes what this policy declared before and no longer declares.
    Replace,
}

/// How the caller of a credential change proved who it is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// HTTP Basic authentication with the role's own credentials. The digest is that of the API key
    /// at the time of the check; the command is rejected if the key has changed since.
    Credentials(Digest),
    /// An access token; the caller needs `update` on the target.
    Token,
}

/// A privilege that a command's actor must hold on a resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequiredPrivilege {
    /// The privilege.
    pub privilege: String,
    /// The resource.
    pub resource: ResourceId,
}
