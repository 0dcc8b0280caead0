//! Version 1 of the binary format of replies. Never change it; add a new version module instead.

use serde::{Deserialize, Serialize};

use super::reason::Reason;
use super::{Outcome, Rejection, Reply};
use crate::model::records::{Digest, Revision, Version};
use crate::types::id::{ResourceId, RoleId};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ReplyV1 {
    Done,
    SecretSet { version: u32, added: bool },
    PolicyLoaded { version: u32 },
    MemberAdmitted { node: u64 },
    NotFound { resource: ResourceId },
    Forbidden { role: RoleId, privilege: String, resource: ResourceId },
    Unauthenticated,
    NoCredentials { role: RoleId },
    Stale { planned: u64, current: u64 },
    Exists { what: String, id: String },
    Invalid(String),
    JoinTokenRefused(String),
    HostFactoryTokensIssued { digests: Vec<[u8; 32]> },
    AuditAppended { last: u64 },
    UndoConflict,
    UndoExpired,
    VersionMismatch,
    LeaseNotFound,
    LeaseLimit { limit: u32 },
    IssuerInUse { issuer: String },
    CodedInvalid(Reason),
    CodedJoinTokenRefused(Reason),
}

impl ReplyV1 {
    pub(super) fn new(reply: &Reply, with_codes: bool) -> Self {
        let is_coded = |why: &Reason| with_codes && why.has_code();
        match reply {
            Ok(Outcome::Done) => Self::Done,
            Ok(Outcome::SecretSet { version, added }) => {
                Self::SecretSet { version: version.0, added: *added }
            }
            Ok(Outcome::PolicyLoaded { version }) => Self::PolicyLoaded { version: *version },
            Ok(Outcome::MemberAdmitted { node }) => Self::MemberAdmitted { node: *node },
            Ok(Outcome::HostFactoryTokensIssued { digests }) => Self::HostFactoryTokensIssued {
                digests: digests.iter().map(|digest| digest.0).collect(),
            },
            Ok(Outcome::AuditAppended { last }) => Self::AuditAppended { last: *last },
            Err(Rejection::NotFound { resource }) => Self::NotFound { resource: resource.clone() },
            Err(Rejection::Forbidden { role, privilege, resource }) => Self::Forbidden {
                role: role.clone(),
                privilege: privilege.clone(),
                resource: resource.clone(),
            },
            Err(Rejection::Unauthenticated) => Self::Unauthenticated,
            Err(Rejection::NoCredentials { role }) => Self::NoCredentials { role: role.clone() },
            Err(Rejection::Stale { planned, current }) => {
                Self::Stale { planned: planned.0, current: current.0 }
            }
            Err(Rejection::Exists { what, id }) => {
                Self::Exists { what: what.clone(), id: id.clone() }
            }
            Err(Rejection::UndoConflict) => Self::UndoConflict,
            Err(Rejection::UndoExpired) => Self::UndoExpired,
            Err(Rejection::VersionMismatch) => Self::VersionMismatch,
            Err(Rejection::LeaseNotFound) => Self::LeaseNotFound,
            Err(Rejection::LeaseLimit { limit }) => Self::LeaseLimit { limit: *limit },
            Err(Rejection::IssuerInUse { issuer }) => Self::IssuerInUse { issuer: issuer.clone() },
            Err(Rejection::Invalid(why)) if is_coded(why) => Self::CodedInvalid(why.clone()),
            Err(Rejection::Invalid(why)) => Self::Invalid(why.stored_text()),
            Err(Rejection::JoinTokenRefused(why)) if is_coded(why) => {
                Self::CodedJoinTokenRefused(why.clone())
            }
            Err(Rejection::JoinTokenRefused(why)) => Self::JoinTokenRefused(why.stored_text()),
        }
    }
}

impl From<ReplyV1> for Reply {
    fn from(reply: ReplyV1) -> Self {
        match reply {
            ReplyV1::Done => Ok(Outcome::Done),
            ReplyV1::SecretSet { version, added } => {
                Ok(Outcome::SecretSet { version: Version(version), added })
            }
            ReplyV1::PolicyLoaded { version } => Ok(Outcome::PolicyLoaded { version }),
            ReplyV1::MemberAdmitted { node } => Ok(Outcome::MemberAdmitted { node }),
            ReplyV1::HostFactoryTokensIssued { digests } => {
                let digests = digests.into_iter().map(Digest).collect();
                Ok(Outcome::HostFactoryTokensIssued { digests })
            }
            ReplyV1::AuditAppended { last } => Ok(Outcome::AuditAppended { last }),
            ReplyV1::NotFound { resource } => Err(Rejection::NotFound { resource }),
            ReplyV1::Forbidden { role, privilege, resource } => {
                Err(Rejection::Forbidden { role, privilege, resource })
            }
            ReplyV1::Unauthenticated => Err(Rejection::Unauthenticated),
            ReplyV1::NoCredentials { role } => Err(Rejection::NoCredentials { role }),
            ReplyV1::Stale { planned, current } => {
                Err(Rejection::Stale { planned: Revision(planned), current: Revision(current) })
            }
            ReplyV1::Exists { what, id } => Err(Rejection::Exists { what, id }),
            ReplyV1::UndoConflict => Err(Rejection::UndoConflict),
            ReplyV1::UndoExpired => Err(Rejection::UndoExpired),
            ReplyV1::VersionMismatch => Err(Rejection::VersionMismatch),
            ReplyV1::LeaseNotFound => Err(Rejection::LeaseNotFound),
            ReplyV1::LeaseLimit { limit } => Err(Rejection::LeaseLimit { limit }),
            ReplyV1::IssuerInUse { issuer } => Err(Rejection::IssuerInUse { issuer }),
            ReplyV1::Invalid(text) => Err(Rejection::Invalid(Reason::from_text(text))),
            ReplyV1::JoinTokenRefused(text) => {
                Err(Rejection::JoinTokenRefused(Reason::from_text(text)))
            }
            ReplyV1::CodedInvalid(why) => Err(Rejection::Invalid(why)),
            ReplyV1::CodedJoinTokenRefused(why) => Err(Rejection::JoinTokenRefused(why)),
        }
    }
}
