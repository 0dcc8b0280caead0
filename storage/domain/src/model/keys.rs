//! The row, commands and events of key rotation. These types are stored as they are declared, so fields never
//! change and variants are only appended.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::records::{Credential, SigningKey, Version, WrappedKeyring};
use crate::model::recovery_set::RecoveryRecord;
use crate::types::digest::sha256;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::sealed::Sealed;
use crate::types::time::{LogIndex, Timestamp};

/// The row that exists once the cluster has replaced its first root key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootKeys {
    /// The current root key, for each node that was a member when it was generated.
    pub envelopes: Vec<RootKeyEnvelope>,
    /// All earlier root keys, oldest first.
    pub retired: Vec<RetiredRootKey>,
    /// The latest [`KeyCommand::RotateAll`].
    pub compromise: Option<Compromise>,
}

/// A root key that only one node can decrypt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootKeyEnvelope {
    /// The public node key of the recipient.
    pub node_key: [u8; 32],
    /// The encrypted root key.
    pub sealed: Sealed,
}

/// A root key that has been replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredRootKey {
    /// The key, sealed with the data key that was generated together with its successor.
    pub sealed: Sealed,
    /// The public audit key that was derived from it.
    pub audit_key: [u8; 32],
    /// The last record of the audit chain that this audit key may sign.
    pub last_audit_record: u64,
    /// When it was replaced.
    pub retired_at: Timestamp,
}

/// A point in time before which every secret is considered exposed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compromise {
    /// When the keys were replaced.
    pub at: Timestamp,
    /// The log index of that command.
    pub index: LogIndex,
    /// The secrets that existed then and whose rows have no date, or a later one.
    pub exposed: BTreeSet<Mark>,
    /// The items that the operator has decided not to rotate.
    pub dismissed: BTreeSet<Mark>,
    /// When the last member had a new certificate and the last value was re-encrypted.
    pub completed_at: Option<Timestamp>,
}

impl Compromise {
    /// Whether a secret whose row has this date existed before. A clock that was ahead has dated some of them later,
    /// so those have a mark.
    pub fn has_exposed(&self, date: Timestamp, mark: impl FnOnce() -> Mark) -> bool {
        date <= self.at || self.exposed.contains(&mark())
    }

    /// Whether a role still has the API key that it had before.
    pub fn has_exposed_api_key(&self, credential: &Credential) -> bool {
        self.has_exposed(credential.rotated_at, || Mark::of_api_key(credential))
    }
}

/// A short digest by which something is recognized later. It is not keyed, so it must not be computed from a
/// secret that could be guessed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark([u8; 8]);

impl Mark {
    /// The mark of these bytes.
    pub fn of(bytes: &[u8]) -> Self {
        let digest = sha256(bytes);
        Self(std::array::from_fn(|index| digest[index]))
    }

    /// The mark of a version of a secret that has this date.
    pub fn of_value(variable: &ResourceId, version: Version, date: Timestamp) -> Self {
        Self::of(format!("{variable}\0{}\0{}", version.0, date.0).as_bytes())
    }

    /// The mark of a role's API key.
    pub fn of_api_key(credential: &Credential) -> Self {
        Self::of(&credential.api_key_digest.0)
    }
}

/// The replacement of the root key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootRotation {
    /// The keyring with one more data key, encrypted with the new root key.
    pub keyring: WrappedKeyring,
    /// The new root key, for every member and no other node.
    pub envelopes: Vec<RootKeyEnvelope>,
    /// Becomes [`RetiredRootKey::sealed`].
    pub previous: Sealed,
    /// Becomes [`RetiredRootKey::audit_key`].
    pub previous_audit_key: [u8; 32],
}

/// A change of the cluster's keys. Only nodes may propose one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyCommand {
    /// Replaces the root key and adds a data key.
    RotateRoot(RootRotation),
    /// Replaces the token-signing keys of some accounts.
    RotateSigningKeys(Vec<(AccountName, SigningKey)>),
    /// Does both in one log entry, so that a crash cannot separate them, and revokes all join tokens.
    RotateAll {
        /// The new root key.
        root: RootRotation,
        /// A new key for every account.
        signing_keys: Vec<(AccountName, SigningKey)>,
        /// Becomes [`Compromise::exposed`].
        exposed: BTreeSet<Mark>,
    },
    /// Sets [`Compromise::completed_at`].
    CompleteRecovery {
        /// The [`Compromise::index`].
        compromise: LogIndex,
    },
    /// Adds to [`Compromise::dismissed`].
    Dismiss {
        /// The [`Compromise::index`].
        compromise: LogIndex,
        /// The items.
        items: BTreeSet<Mark>,
    },
    /// Removes the password of a user.
    RemovePassword(RoleId),
    /// Replaces the API key of `admin`, and removes its password, its address restrictions and its need for a second
    /// factor.
    ResetAdmin {
        /// The account.
        account: AccountName,
        /// The new API key.
        api_key: Sealed,
        /// Its SHA-256.
        api_key_digest: [u8; 32],
        /// A new token-signing key, because access tokens outlive the API key.
        signing_key: SigningKey,
    },
    /// Replaces the set of recovery shares.
    ReplaceRecoverySet(RecoveryRecord),
    /// Removes the set of recovery shares that a restore has brought back.
    RemoveRecoverySet,
}

/// What a [`KeyCommand`] has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyEvent {
    /// The root key was replaced.
    RootRotated(RootRotation),
    /// An account has a new token-signing key.
    SigningKeyRotated(AccountName, SigningKey),
    /// All earlier secrets are considered exposed, and all join tokens are revoked.
    RecoveryStarted(BTreeSet<Mark>),
    /// The cluster has replaced everything that it can replace by itself.
    RecoveryCompleted,
    /// The operator has decided not to rotate these items.
    Dismissed(BTreeSet<Mark>),
    /// A user no longer has a password.
    PasswordRemoved(RoleId),
    /// The cluster has a new set of recovery shares.
    RecoverySetReplaced(RecoveryRecord),
    /// The cluster no longer has recovery shares.
    RecoverySetRemoved,
}

impl KeyEvent {
    /// The event for history, which has no ciphertext and no digests of secrets.
    #[must_use]
    pub fn without_ciphertext(&self) -> Self {
        let mut event = self.clone();
        match &mut event {
            Self::RootRotated(root) => {
                root.keyring.wrapped.0.clear();
                root.previous.0.clear();
                root.envelopes.iter_mut().for_each(|envelope| envelope.sealed.0.clear());
            }
            Self::SigningKeyRotated(_, key) => key.private.0.clear(),
            Self::RecoveryStarted(exposed) => exposed.clear(),
            Self::RecoverySetReplaced(record) => record.authentication_key = [0; 32],
            Self::RecoveryCompleted
            | Self::Dismissed(_)
            | Self::PasswordRemoved(_)
            | Self::RecoverySetRemoved => {}
        }
        event
    }
}
