//! The row, commands and events of undo, destroy and move. These types are stored as they are declared, so fields never
//! change and variants are only appended.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::records::{Availability, Fingerprint, IssuerKey, NewValue, Version};
use crate::model::secret_id::SecretIdKey;
use crate::types::id::{AccountName, ResourceId, RoleId};
use crate::types::sealed::Sealed;
use crate::types::time::{LogIndex, Timestamp};

/// For how many days a change can be undone, until the leader applies its configuration.
pub const UNDO_DAYS_DEFAULT: u32 = 7;

/// How far the history, the deltas and the trash reach back. The row exists from the feature level
/// [`crate::model::feature_level::JOURNAL`] on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    /// The history has every entry after this one.
    pub history_after: LogIndex,
    /// The journal has every delta after this entry, whose state is the oldest that can be computed.
    pub deltas_after: LogIndex,
    /// The time of that entry.
    pub deltas_since: Timestamp,
    /// Only the entries after this one can be undone.
    pub trash_after: LogIndex,
    /// For how many days a change can be undone. With 0, nothing is moved to the trash.
    pub undo_days: u32,
    /// The entry with which the cluster was last restored or recovered; 0 if it never was.
    pub timeline_start: LogIndex,
    /// The last entry that destroyed a value; 0 if none did.
    pub last_destroy: LogIndex,
    /// The last entry that took rows out of the trash; 0 if none did.
    pub last_undo: LogIndex,
    /// The entry that last deleted each account. A new account of that name must not see anything up to it.
    pub deleted_accounts: BTreeMap<AccountName, LogIndex>,
}

impl Retention {
    /// Changes from before this time can no longer be undone.
    pub fn undo_cutoff(&self, now: Timestamp) -> Timestamp {
        now.before(Duration::from_hours(24) * self.undo_days)
    }

    /// Whether an entry concerns an earlier account of the same name.
    pub fn predates(&self, entry: LogIndex, account: &AccountName) -> bool {
        self.deleted_accounts.get(account).is_some_and(|deleted| entry <= *deleted)
    }
}

/// Data that is attached to a role or resource, but is not part of the policy. Deleted attachments go to the trash.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Attachment {
    /// A version of a secret.
    Value(ResourceId, Version),
    /// The API key and password of a role.
    Credential(RoleId),
    /// A host factory token, by its digest.
    HostFactoryToken([u8; 32]),
    /// An issuer of dynamic secrets.
    Issuer(IssuerKey),
    /// Whether an authenticator is enabled.
    Authenticator(ResourceId),
    /// A secret ID of a host.
    SecretId(SecretIdKey),
}

/// A ciphertext in the trash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashedValue {
    /// The entry that deleted it.
    pub entry: LogIndex,
    /// What it belongs to.
    pub attachment: Attachment,
    /// The ciphertext.
    pub sealed: Sealed,
}

/// A version of a secret that moves. Ciphertext is bound to its variable, so the proposer seals the value again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedValue {
    /// The fingerprint that the version had when the proposer read it.
    pub read: Fingerprint,
    /// The value for the new variable.
    pub value: NewValue,
}

/// For each variable that moves, all of its versions that have a stored value.
pub type MovedValues = BTreeMap<ResourceId, BTreeMap<Version, MovedValue>>;

/// Gives secrets new IDs: all of them, or none. See [`crate::rules::secret_move`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretMove {
    /// A variable or a folder.
    pub from: ResourceId,
    /// Its new ID, of the same kind.
    pub to: ResourceId,
    /// The variables that move, including those without a value.
    pub values: MovedValues,
    /// Whether these are all the variables of the folder. The move is stale if it has gained another one.
    pub empties_folder: bool,
}

/// A command that [`crate::journal`] carries out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalCommand {
    /// Reverts the policy changes of an entry.
    Undo(LogIndex),
    /// Permanently removes one version of a variable, or all of them.
    Destroy(ResourceId, Option<Version>),
    /// Permanently removes the values of a variable from the trash of these entries.
    DestroyDeleted(ResourceId, Vec<LogIndex>),
    /// Applies the leader's retention settings.
    Expire {
        /// The newest delta to delete, if any.
        deltas_through: Option<LogIndex>,
        /// The newest entry whose trash to delete, if any.
        trash_through: Option<LogIndex>,
        /// Becomes [`Retention::undo_days`].
        undo_days: u32,
    },
    /// Replaces ciphertexts in the trash after a key rotation.
    Reseal(Vec<TrashedValue>),
    /// Moves a secret, or the secrets of a folder.
    Move(Box<SecretMove>),
    /// As [`Self::Undo`], for an entry that has moved secrets, with the values that move back.
    UndoMove(LogIndex, MovedValues),
}

/// What a [`JournalCommand`] has done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JournalEvent {
    /// An entry was undone. Ordinary events for the rows that changed follow.
    Undone(AccountName, LogIndex),
    /// A secret got its values back, up to this version.
    Restored(ResourceId, Version),
    /// A version of a secret was destroyed.
    Destroyed(ResourceId, Version),
    /// The values that an entry had moved to the trash were destroyed.
    DeletedDestroyed(ResourceId, LogIndex),
    /// The versions of a KV path that contain this version of a secret were deleted or undeleted.
    AvailabilityChanged(ResourceId, Version, Availability),
    /// The versions of a secret have passed to another variable.
    Moved {
        /// The variable that had them.
        from: ResourceId,
        /// The variable that has them now.
        to: ResourceId,
    },
}

impl JournalEvent {
    /// The account that was changed.
    pub fn account(&self) -> &AccountName {
        match self {
            Self::Undone(account, _) => account,
            Self::Restored(id, _)
            | Self::Destroyed(id, _)
            | Self::DeletedDestroyed(id, _)
            | Self::AvailabilityChanged(id, ..)
            | Self::Moved { to: id, .. } => id.account(),
        }
    }
}

/// What caused a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// A load into this policy.
    Load(ResourceId),
    /// A request that changes roles or resources without a policy document.
    Api,
    /// The undo of this entry.
    Undo(LogIndex),
    /// A change that is final, such as the creation of an account or the start of a temporary membership.
    System,
}
