//! The rows of ACME.

use serde::{Deserialize, Serialize};

use crate::model::derived::Kind;
use crate::model::pki::issuance::KeyDigest;
use crate::model::pki::kinds::ChallengeType;
use crate::model::pki::names::SubjectName;
use crate::model::pki::records::{CaId, Serial};
use crate::types::id::{AccountName, RoleId};
use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// Starts the id of a binding that another role has created for a host, and of each account registered with it. The
/// rows cannot record this, because their format is fixed. Those of earlier releases therefore count as the host's own.
const ASSIGNED_PREFIX: &str = "assigned-";

/// Identifies a binding, an ACME account or an order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AcmeId {
    /// The account whose policy gives rights.
    pub account: AccountName,
    /// Random text.
    pub id: String,
}

impl AcmeId {
    /// The id of a new binding or account.
    pub fn new(account: AccountName, random: &str, is_assigned: bool) -> Self {
        Self { account, id: [if is_assigned { ASSIGNED_PREFIX } else { "" }, random].concat() }
    }

    /// Whether a role other than the host has created this binding, or the binding of this account.
    pub fn is_assigned(&self) -> bool {
        self.id.starts_with(ASSIGNED_PREFIX)
    }

    /// The kind of the binding with this id.
    pub fn binding_kind(&self) -> Kind {
        if self.is_assigned() { Kind::AssignedAcmeBinding } else { Kind::OwnAcmeBinding }
    }

    /// The kind of the account with this id.
    pub fn account_kind(&self) -> Kind {
        if self.is_assigned() { Kind::AssignedAcmeAccount } else { Kind::OwnAcmeAccount }
    }

    /// The label with which the key of a binding is sealed.
    pub fn binding_label(&self) -> String {
        format!("key of the ACME binding {} in {}", self.id, self.account)
    }
}

/// Lets a client register an account for a host (RFC 8555, 7.3.4).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeBinding {
    /// The host.
    pub host: RoleId,
    /// The HMAC key, sealed.
    pub key: Sealed,
    /// How many more accounts may register with it.
    pub uses_left: u32,
    /// When it ends.
    pub expires_at: Timestamp,
}

/// An ACME account.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// The host whose rights it has.
    pub host: RoleId,
    /// Its public key as a JWK with only the members that a thumbprint has.
    pub jwk: String,
    /// The thumbprint of that (RFC 7638).
    pub thumbprint: [u8; 32],
    /// The digest of the key, with which no certificate may be issued.
    pub key: KeyDigest,
    /// URLs by which somebody can be reached.
    pub contacts: Vec<String>,
    /// Whether it was deactivated.
    pub is_deactivated: bool,
    /// When it was registered.
    pub created_at: Timestamp,
}

/// A name in an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeIdentifier {
    /// Whether it is an IP address and no DNS name.
    pub is_address: bool,
    /// The name as it was sent.
    pub value: String,
}

impl AcmeIdentifier {
    /// The name as certificates have it; `None` if it is not valid.
    pub fn name(&self) -> Option<SubjectName> {
        let name = if self.is_address {
            SubjectName::Address(self.value.parse().ok()?)
        } else {
            SubjectName::Dns(self.value.to_ascii_lowercase())
        };
        name.is_valid().then_some(name)
    }
}

/// The status of an authorization.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuthorizationStatus {
    /// The client has proven nothing yet.
    Pending,
    /// Policy grants the name, or the client has proven that it has it.
    Valid,
    /// The proof was wrong.
    Invalid,
    /// The client does not want it any more.
    Deactivated,
}

/// Why a challenge failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChallengeError {
    /// The type of the error in ACME, such as `incorrectResponse`.
    pub kind: String,
    /// A text for people.
    pub detail: String,
}

/// The right to a name of an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAuthorization {
    /// Its status.
    pub status: AuthorizationStatus,
    /// The token in its challenges.
    pub token: String,
    /// The challenge that was used; none if policy has granted the name.
    pub challenge: Option<ChallengeType>,
    /// Why that failed.
    pub error: Option<ChallengeError>,
    /// When the status last changed.
    pub changed_at: Timestamp,
}

/// An order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeOrder {
    /// The id of the ACME account.
    pub owner: String,
    /// The host whose rights it has.
    pub host: RoleId,
    /// The CA.
    pub ca: CaId,
    /// The profile.
    pub profile: String,
    /// The names.
    pub identifiers: Vec<AcmeIdentifier>,
    /// The right to each name, in the same order.
    pub authorizations: Vec<AcmeAuthorization>,
    /// When it ends.
    pub expires_at: Timestamp,
    /// End of the certificate that was asked for.
    pub not_after: Option<Timestamp>,
    /// The certificate that this one replaces.
    pub replaces: Option<Serial>,
    /// The issued certificate.
    pub certificate: Option<Serial>,
    /// When it was made.
    pub created_at: Timestamp,
}

/// The status of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderStatus {
    /// Names are still to be proven.
    Pending,
    /// The certificate can be issued.
    Ready,
    /// The certificate was issued.
    Valid,
    /// It came to nothing.
    Invalid,
}

impl AcmeOrder {
    pub(crate) fn has_deactivated_authorization(&self) -> bool {
        self.authorizations.iter().any(|one| one.status == AuthorizationStatus::Deactivated)
    }

    /// Its status at a time.
    pub fn status(&self, at: Timestamp) -> OrderStatus {
        let has = |wanted: AuthorizationStatus| {
            self.authorizations.iter().any(|authorization| authorization.status == wanted)
        };
        if self.certificate.is_some() {
            OrderStatus::Valid
        } else if at >= self.expires_at
            || has(AuthorizationStatus::Invalid)
            || self.has_deactivated_authorization()
        {
            OrderStatus::Invalid
        } else if has(AuthorizationStatus::Pending) {
            OrderStatus::Pending
        } else {
            OrderStatus::Ready
        }
    }
}

/// Identifies something that counts once: a nonce, or a token that was given back.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SpentId {
    /// The account.
    pub account: AccountName,
    /// A random value or a digest.
    pub value: [u8; 16],
}
