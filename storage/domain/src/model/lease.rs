//! The rows, commands and events of leases. These types are stored as they are declared, so fields never change and
//! variants are only appended.

use std::time::Duration;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};

use crate::model::issuer::DYNAMIC_PREFIX;
use crate::model::records::IssuerKey;
use crate::model::secret_id::Accessor;
use crate::types::id::{ResourceId, RoleId};
use crate::types::time::Timestamp;

/// How long the leader tries to create the user of a new lease.
pub const CREATE_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a failed lease is kept, so that the waiting request can read the reason.
pub const FAILURE_RETENTION: Duration = Duration::from_secs(2);

/// The random part of the ID that clients see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId(pub [u8; 16]);

impl LeaseId {
    /// `MOUNT/creds/NAME` for the variable `data/dynamic/MOUNT/NAME`.
    pub fn prefix(variable: &ResourceId) -> String {
        let path = variable.identifier().strip_prefix(DYNAMIC_PREFIX).unwrap_or_default();
        match path.rsplit_once('/') {
            Some((mount, name)) => format!("{mount}/creds/{name}"),
            None => format!("creds/{path}"),
        }
    }

    /// The ID that clients see: `MOUNT/creds/NAME/RANDOM`.
    pub fn to_text(self, variable: &ResourceId) -> String {
        format!("{}/{}", Self::prefix(variable), HEXLOWER.encode(&self.0))
    }

    /// Parses the last segment of an ID. The caller compares the rest with the lease.
    pub fn parse(text: &str) -> Option<Self> {
        HEXLOWER.decode(text.rsplit('/').next()?.as_bytes()).ok()?.try_into().ok().map(Self)
    }
}

/// Identifies a token of Vault's API without revealing it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenId(pub [u8; 16]);

/// A Vault token whose leases end when it expires or is revoked. It is removed with its last lease at the latest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseToken {
    /// The tokens that it descends from. Revoking one of them revokes it.
    pub parents: Vec<TokenId>,
    /// When it expires unless it is extended.
    pub expires_at: Timestamp,
    /// The time that no extension takes it beyond, if one is known.
    pub max_expires_at: Option<Timestamp>,
    /// The login that returned it, or its first ancestor.
    pub login: TokenLogin,
}

/// What the validity of a token depends on, apart from its expiry and its own revocation.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenLogin {
    /// What the role logged in with.
    pub method: LoginMethod,
    /// The groups in the token. Those of a lease change when another token renews it.
    pub groups: Box<[RoleId]>,
    /// Whether the login had a second factor.
    pub has_second_factor: bool,
    /// A digest of the records whose change revokes the token, from a state in which it was valid.
    pub basis: [u8; 8],
}

/// What a role has logged in with.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum LoginMethod {
    /// Its API key.
    ApiKey,
    /// A password that Conclave stores.
    Password,
    /// One of its secret IDs.
    SecretId(Accessor),
    /// The authenticator with this webservice.
    Authenticator(Box<ResourceId>),
}

/// A database user that exists for a limited time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The dynamic variable.
    pub variable: ResourceId,
    /// The name of the issuer, in the variable's account.
    pub issuer: String,
    /// The database role that the user is granted.
    pub database_role: String,
    /// The role that requested the lease.
    pub holder: RoleId,
    /// The groups in the holder's token.
    pub groups: Vec<RoleId>,
    /// The Vault token that requested it. The lease ends with a token that has a [`LeaseToken`]. Any other token can be
    /// extended while the lease is active.
    pub token: Option<TokenId>,
    /// The name of the database user.
    pub username: String,
    /// Identifies the root key and the alphabet of the password. A node with another key must not derive it.
    pub key_check: [u8; 8],
    /// When the lease was requested.
    pub issued_at: Timestamp,
    /// When it was last renewed.
    pub renewed_at: Option<Timestamp>,
    /// When it expires unless it is renewed.
    pub expires_at: Timestamp,
    /// No renewal extends it beyond this time.
    pub max_expires_at: Timestamp,
    /// Its place in the life cycle.
    pub state: LeaseState,
}

impl Lease {
    /// The issuer.
    pub fn issuer_key(&self) -> IssuerKey {
        IssuerKey { account: self.variable.account().clone(), issuer: self.issuer.clone() }
    }

    /// Whether the lease is active and has not expired.
    pub fn is_valid(&self, now: Timestamp) -> bool {
        self.state == LeaseState::Active && now < self.expires_at
    }

    /// Whether the lease is being created or active, rather than ending.
    pub const fn is_live(&self) -> bool {
        matches!(self.state, LeaseState::Creating | LeaseState::Active)
    }

    /// The phase, and the time from which the leader has work to do in it.
    pub fn due(&self) -> (Phase, Timestamp) {
        match self.state {
            LeaseState::Creating => (Phase::Creating, self.issued_at),
            LeaseState::Active => (Phase::Active, self.expires_at),
            LeaseState::Revoking { since, .. } => (Phase::Revoking, since),
            LeaseState::Failed { at, .. } => (Phase::Failed, at.after(FAILURE_RETENTION)),
        }
    }
}

/// The life cycle of a lease. No state is entered twice.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the fields explain them")]
pub enum LeaseState {
    /// The user may or may not exist yet. No client has the password.
    Creating,
    /// The leader has logged in as the user.
    Active,
    /// The leader must lock the user and terminate its connections.
    Revoking { since: Timestamp, reason: RevocationReason },
    /// The user could not be created. If it exists nevertheless, a sweep drops it.
    Failed { at: Timestamp, failure: Box<Failure> },
}

/// A [`LeaseState`] without its details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "see LeaseState")]
pub enum Phase {
    Creating,
    Active,
    Revoking,
    Failed,
}

impl Phase {
    /// All phases.
    pub const ALL: [Self; 4] = [Self::Creating, Self::Active, Self::Revoking, Self::Failed];

    /// The name in responses and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Creating => "creating",
            Self::Active => "active",
            Self::Revoking => "revoking",
            Self::Failed => "failed",
        }
    }
}

/// Why a lease is revoked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevocationReason {
    /// It was not renewed in time.
    Expired,
    /// A client requested it.
    Requested,
    /// Its holder or its variable was deleted.
    Deleted,
    /// [`crate::rules::lease::is_entitled`] no longer holds.
    Unauthorized,
    /// Its [`LeaseToken`] expired.
    TokenExpired,
    /// Its [`LeaseToken`], a parent of that token, or their [`TokenLogin`] was revoked.
    TokenRevoked,
}

/// Why a user could not be created. Clients see this, so it contains no addresses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the fields explain them")]
pub enum Failure {
    /// The database returned an error, or the issuer's settings are invalid.
    Refused { code: String, message: String },
    /// No connection could be established.
    Unreachable,
    /// The database did not respond within [`CREATE_TIMEOUT`].
    TimedOut,
    /// The root key was rotated in the meantime; a new request will succeed.
    KeyRotated,
}

/// A change to leases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseCommand {
    /// Adds a lease in the state [`LeaseState::Creating`]. The actor needs `execute` on the variable.
    Create {
        /// Random bytes.
        id: LeaseId,
        /// The dynamic variable.
        variable: ResourceId,
        /// The ID of the cluster, for [`crate::rules::lease::UserName`].
        cluster: String,
        /// See [`Lease::token`].
        token: Option<TokenId>,
        /// See [`Lease::key_check`].
        key_check: [u8; 8],
    },
    /// Moves the expiry of the actor's own lease.
    Renew {
        /// The lease.
        id: LeaseId,
        /// Seconds from now; 0 for the TTL of the variable.
        increment: u32,
    },
    /// Begins to revoke those of the leases that still exist. A role needs [`crate::rules::lease::may_manage`] for each.
    Revoke(Vec<LeaseId>),
    /// Removes leases without contacting the database. A role needs `update` on the issuer's policy.
    Forget(Vec<LeaseId>),
    /// Records the leader's progress, one step for each lease. If a step no longer applies, the whole command is
    /// rejected with [`crate::model::outcome::Rejection::LeaseNotFound`], so that its audit records are always true.
    Advance(Vec<(LeaseId, Step)>),
    /// Extends a token of the actor.
    ExtendToken {
        /// The token.
        token: TokenId,
        /// Its new expiry.
        until: Timestamp,
    },
    /// As [`Self::Create`], for a lease that ends with the Vault token that requests it.
    CreateForToken {
        /// Random bytes.
        id: LeaseId,
        /// The dynamic variable.
        variable: ResourceId,
        /// The ID of the cluster, for [`crate::rules::lease::UserName`].
        cluster: String,
        /// The token, as the proposer has seen it.
        token: (TokenId, LeaseToken),
        /// See [`Lease::key_check`].
        key_check: [u8; 8],
    },
}

/// What the leader has done or found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// The user of a new lease can log in. The TTL counts from here.
    Activate,
    /// The user of a new lease could not be created.
    Fail(Failure),
    /// An active lease or its [`LeaseToken`] has expired.
    Expire,
    /// The holder is no longer entitled to the lease.
    Withdraw,
    /// The user of a revoked lease is locked out, or a failed lease is due.
    Remove,
    /// The user of an active lease does not exist.
    Lose,
}

/// What a [`LeaseCommand`] has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseEvent {
    /// A lease was added or changed.
    Changed(LeaseId, Box<Lease>),
    /// A lease was removed.
    Removed(LeaseId),
    /// A token is valid until this time.
    TokenExtended(TokenId, Timestamp),
    /// An extended token has expired.
    TokenExpired(TokenId),
    /// An extended token counts against the limit of its role until it expires.
    TokenCounted(TokenId, RoleId),
    /// A token has obtained a lease that ends with it, or has such a lease and was extended.
    TokenStored(TokenId, LeaseToken),
    /// A stored token has no live lease left.
    TokenRemoved(TokenId),
}
