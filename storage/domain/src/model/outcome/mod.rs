//! The result of a command: an [`Outcome`], or a [`Rejection`], which leaves the state unchanged.
//! Technical errors (disk, corruption) are handled in storage.

use self::reason::Reason;
use crate::model::records::{Digest, Revision, Version};
use crate::types::id::{ResourceId, RoleId};

/// The result of a successful command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Success, without further data.
    Done,
    /// The current version of a secret, and whether this command added it.
    SecretSet {
        /// The version now current.
        version: Version,
        /// `false` if the value was unchanged.
        added: bool,
    },
    /// A policy's new version.
    PolicyLoaded {
        /// Counts the loads of that policy.
        version: u32,
    },
    /// The id of the admitted node.
    MemberAdmitted {
        /// Its node id.
        node: u64,
    },
    /// The new host factory tokens.
    HostFactoryTokensIssued {
        /// SHA-256 of each.
        digests: Vec<Digest>,
    },
    /// Which records of a node the audit chain has.
    AuditAppended {
        /// Sequence of the last one; the next batch must start right after it.
        last: u64,
    },
}

/// Why a command was rejected. The state has not changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The resource does not exist, or is invisible to the actor.
    #[error("{resource} not found")]
    NotFound {
        /// The requested resource.
        resource: ResourceId,
    },
    /// The actor sees the resource and lacks the privilege.
    #[error("{role} does not have the {privilege} privilege on {resource}")]
    Forbidden {
        /// The actor.
        role: RoleId,
        /// The missing privilege.
        privilege: String,
        /// The resource.
        resource: ResourceId,
    },
    /// The actor's credentials or token are not valid, or no longer.
    #[error("the credentials have changed since they were checked")]
    Unauthenticated,
    /// The role holds no credentials.
    #[error("{role} has no credentials")]
    NoCredentials {
        /// The role.
        role: RoleId,
    },
    /// The plan was made from an older revision; plan again.
    #[error("the change was planned at revision {}, but the current revision is {}; try again", .planned.0, .current.0)]
    Stale {
        /// The revision in the plan.
        planned: Revision,
        /// The current revision.
        current: Revision,
    },
    /// Something with that name already exists.
    #[error("{what} \"{id}\" already exists")]
    Exists {
        /// The type of thing, for example "account".
        what: String,
        /// Its name.
        id: String,
    },
    /// The command is not valid.
    #[error("{0}")]
    Invalid(Reason),
    /// A join token is unknown, used, expired, or for another node.
    #[error("join token refused: {0}")]
    JoinTokenRefused(Reason),
    /// Later changes prevent an undo.
    #[error("the change cannot be undone because it conflicts with later changes")]
    UndoConflict,
    /// The trash of the entry has expired, or was never kept.
    #[error("the change can no longer be undone")]
    UndoExpired,
    /// A KV path does not have the expected version. Clients of Vault match this text.
    #[error("check-and-set parameter did not match the current version")]
    VersionMismatch,
    /// The lease does not exist, has ended, or belongs to another role. Clients of Vault match this text.
    #[error("lease not found")]
    LeaseNotFound,
    /// A variable has as many leases as it allows.
    #[error(
        "the variable has reached its limit of {limit} leases; revoke unused leases, or raise dynamic/max-leases"
    )]
    LeaseLimit {
        /// The limit.
        limit: u32,
    },
    /// The change would leave leases that can no longer be revoked.
    #[error(
        "the issuer \"{issuer}\" has leases, so it cannot be deleted, lose a variable or change its type; revoke the leases first"
    )]
    IssuerInUse {
        /// Its name.
        issuer: String,
    },
}

impl Rejection {
    /// A plan is stale for another reason than its revision.
    pub const STALE: Self = Self::Stale { planned: Revision(0), current: Revision(0) };
}

/// The reply to a command, sent to the proposer and stored with the request id.
pub type Reply = Result<Outcome, Rejection>;

pub mod codec;
mod legacy;
pub mod reason;
mod v1;
