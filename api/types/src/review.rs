//! The access review: each user and host, and the permits that it has not used.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A page of an access review. Pages have no roles until the server has read the audit trail.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct ReviewPage {
    /// The start of the period.
    pub since: String,
    /// The audit trail has every record after this time, except those of late members.
    pub complete_since: String,
    /// The number of members that may have audit records that have not reached the trail.
    pub late_members: usize,
    /// The number of audit records that have been read so far.
    pub records_read: u64,
    /// The number of audit records to read.
    pub record_count: u64,
    /// The hosts and then the users, sorted by ID.
    pub roles: Vec<ReviewedRole>,
    /// The value of `cursor` for the next request, or null if this is the last page. It can be the same as before.
    pub next: Option<String>,
}

/// A user or host in an access review.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ReviewedRole {
    /// Its ID.
    pub role: String,
    /// When it was created.
    pub created_at: String,
    /// Whether it can log in.
    pub state: RoleState,
    /// Where its identity comes from. It is empty for a local role.
    pub sources: Vec<RoleSource>,
    /// The kind of each second factor: `totp` or `passkey`.
    pub factors: Vec<String>,
    /// The groups and layers that it is a member of, directly, indirectly or temporarily.
    pub groups: Vec<String>,
    /// The further groups that it received at its last login with each authenticator.
    pub mapped_groups: Vec<String>,
    /// The time of its last recorded login.
    pub last_login: Option<String>,
    /// Whether the record of a later login may be missing.
    pub may_have_later_login: bool,
    /// The time of its last recorded request that succeeded. Some clients work for months without a new login.
    pub last_request: Option<String>,
    /// The number of resources that it or its groups own. An owner needs no permit.
    pub owned_count: usize,
    /// The permits that it has not used in the period.
    pub unused_permits: Vec<ReviewedPermit>,
    /// The permits of which the audit trail shows no use, but cannot rule one out.
    pub unknown_permits: Vec<ReviewedPermit>,
}

/// Whether a role can log in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RoleState {
    /// Nothing in Conclave prevents a login.
    Active,
    /// An administrator, a policy or LDAP Sync has disabled it.
    Disabled,
    /// The user has an open invitation.
    Invited,
    /// The user's invitation has expired or was revoked before it was accepted.
    InvitationExpired,
    /// The user has no second factor left, and needs a reset.
    Locked,
}

/// A system that has created a role, or that the role is bound to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoleSource {
    /// The kind of system.
    pub kind: SourceKind,
    /// Its name, such as `authn-oidc/okta`, `ldap-sync/corp` or the identifier of a host factory.
    pub name: String,
}

/// The kind of a [`RoleSource`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SourceKind {
    /// An LDAP directory.
    Directory,
    /// An identity provider.
    Provider,
    /// A host factory.
    HostFactory,
}

/// Privileges on one resource or folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReviewedPermit {
    /// The ID of the resource or folder.
    pub resource: String,
    /// The privileges.
    pub privileges: Vec<String>,
    /// The role that the permit names: the reviewed role, or one of its groups.
    pub granted_to: String,
    /// Why the use is unknown. It is absent for an unused permit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<UnknownReason>,
}

/// Why the audit trail cannot show that a permit is unused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UnknownReason {
    /// The role or the resource was created during the period.
    TooRecent,
    /// Records of the period have expired, are lost or missing, or have not arrived.
    MissingRecords,
    /// The permit may have been used in a way that audit records do not attribute to it.
    NotAttributable,
}
