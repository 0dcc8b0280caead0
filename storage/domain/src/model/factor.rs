//! The second factors of a user. They are stored as they are declared, so variants are only ever appended.

use serde::{Deserialize, Serialize};

use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// Identifies a factor among those of its user.
pub type FactorId = [u8; 16];

/// A second factor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Factor {
    /// Its ID.
    pub id: FactorId,
    /// What its user calls it.
    pub name: String,
    /// When it was enrolled.
    pub created_at: Timestamp,
    /// What verifies it.
    pub kind: FactorKind,
}

/// What verifies a factor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FactorKind {
    /// An authenticator app. A user has at most one.
    Totp(Totp),
    /// A WebAuthn credential. Its counter is not stored, so that a login needs no write.
    Passkey {
        /// The ID that the authenticator has chosen.
        credential_id: Vec<u8>,
        /// The public key, in COSE format.
        public_key: Vec<u8>,
    },
}

/// The state of time-based one-time passwords (RFC 6238).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totp {
    /// The secret that the app shares.
    pub seed: Sealed,
    /// The time step of the last accepted code.
    pub last_step: i64,
    /// The wrong codes since the last accepted one, or since the last block.
    pub failures: u8,
    /// When too many wrong codes last blocked it.
    pub blocked_at: Option<Timestamp>,
}

impl Factor {
    /// Its state, if it is an authenticator app.
    pub fn totp(&self) -> Option<&Totp> {
        if let FactorKind::Totp(totp) = &self.kind { Some(totp) } else { None }
    }
}

/// A change of a user's factors.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FactorEvent {
    /// A factor was added. An authenticator app replaces the previous one.
    Enrolled(Factor),
    /// One factor was removed, or all of them.
    Removed(Option<FactorId>),
    /// The code of this time step was accepted.
    CodeAccepted(i64),
    /// A wrong code has followed the correct password.
    CodeRejected,
}

impl FactorEvent {
    /// The event for history, which has no ciphertext.
    #[must_use]
    pub fn without_ciphertext(&self) -> Self {
        let mut event = self.clone();
        if let Self::Enrolled(Factor { kind: FactorKind::Totp(totp), .. }) = &mut event {
            totp.seed.0.clear();
        }
        event
    }
}
