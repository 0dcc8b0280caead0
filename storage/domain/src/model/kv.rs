//! The rows, commands and events of key-value (KV) paths, and the writes to folders. These types are stored as they
//! are declared, so fields never change and variants are only appended.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::model::records::{Fingerprint, NewValue, Version};
use crate::types::folder_scope::Scope;
use crate::types::id::{AccountName, Id, IdError, ResourceId, ResourceKind};
use crate::types::time::{LogIndex, Timestamp};

/// A path, including its mount. The key `K` of the path `P` is the variable `P/K`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KvPath(pub ResourceId);

impl KvPath {
    /// `path` has no trailing slash.
    pub fn new(account: &AccountName, path: &str) -> Result<Self, IdError> {
        Id::new(account.clone(), ResourceKind::Variable, path).map(Self)
    }

    /// The path that contains a variable, and the variable's key.
    pub fn of(variable: &ResourceId) -> Option<(Self, &str)> {
        let (path, key) = variable.identifier().rsplit_once('/')?;
        let path = Self::new(variable.account(), path).ok()?;
        (variable.kind() == ResourceKind::Variable).then_some((path, key))
    }

    /// The account.
    pub fn account(&self) -> &AccountName {
        self.0.account()
    }

    /// The path without the account.
    pub fn as_str(&self) -> &str {
        self.0.identifier()
    }

    /// The folder whose permits apply to its keys.
    pub fn folder(&self) -> ResourceId {
        self.0.folder_at(self.as_str(), Scope::Whole)
    }

    /// The variable of a key.
    pub fn variable(&self, key: &str) -> Result<ResourceId, IdError> {
        Id::new(self.account().clone(), ResourceKind::Variable, &[self.as_str(), "/", key].concat())
    }
}

/// The versions and metadata of a path in a version 2 mount.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvHistory {
    /// When the path was first written.
    pub created_at: Timestamp,
    /// Oldest first; empty if the path has only metadata.
    pub versions: Vec<KvVersion>,
    /// `None` until a client sets it.
    pub custom_metadata: Option<BTreeMap<String, String>>,
}

impl KvHistory {
    /// The number of the newest version; 0 if there is none.
    pub fn current_version(&self) -> u32 {
        self.versions.last().map_or(0, |version| version.number)
    }
}

/// One version of a path. The newest version is whatever the variables hold, so only the way back is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvVersion {
    /// Counted from 1.
    pub number: u32,
    /// When it was written.
    pub created_at: Timestamp,
    /// The keys that it changed, each with the previous version of its variable; `None` if the key was absent.
    pub replaced: BTreeMap<String, Option<Version>>,
}

/// The settings of a mount or a path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvSettings {
    /// How many versions are kept; 0 if it is not set.
    pub max_versions: u32,
    /// Whether a write must name the current version.
    pub cas_required: bool,
}

/// The settings that a request names. The others keep their values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    /// See [`KvSettings::max_versions`].
    pub max_versions: Option<u32>,
    /// See [`KvSettings::cas_required`].
    pub cas_required: Option<bool>,
}

impl SettingsChange {
    /// The settings after this change.
    pub fn applied_to(self, before: KvSettings) -> KvSettings {
        KvSettings {
            max_versions: self.max_versions.unwrap_or(before.max_versions),
            cas_required: self.cas_required.unwrap_or(before.cas_required),
        }
    }
}

/// The settings of a path and the states of its versions. The row exists only beside a [`KvHistory`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvLifecycle {
    /// Its own settings, without those of the mount.
    pub settings: KvSettings,
    /// The deleted versions, each with the time of its deletion.
    pub deleted: BTreeMap<u32, Timestamp>,
    /// The destroyed versions.
    pub destroyed: BTreeSet<u32>,
    /// The versions that were written without keys. Any other version without keys records a deletion.
    pub empty: BTreeSet<u32>,
    /// Whether the path has ever had as many versions as `max_versions` allowed.
    pub has_reached_limit: bool,
}

impl KvLifecycle {
    /// Whether a version is neither deleted nor destroyed.
    pub fn is_live(&self, number: u32) -> bool {
        !self.deleted.contains_key(&number) && !self.destroyed.contains(&number)
    }

    /// Whether a version is a secret without keys that can be read.
    pub fn is_empty_secret(&self, number: u32) -> bool {
        self.empty.contains(&number) && self.is_live(number)
    }
}

/// The values in the trash that versions of a path contain. The row exists only beside a [`KvHistory`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvTrash(pub Vec<KvTrashedValue>);

/// A value whose variable has been deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvTrashedValue {
    /// The entry in whose trash it is.
    pub entry: LogIndex,
    /// Its variable, whose ID may have been reused since.
    pub variable: ResourceId,
    /// The version of that variable.
    pub version: Version,
    /// The versions of the path that contain it and are not destroyed.
    pub holders: BTreeSet<u32>,
}

/// What a client can do to versions of a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionAction {
    /// Makes them unreadable.
    Delete,
    /// Makes deleted ones readable again.
    Undelete,
    /// Removes their values permanently.
    Destroy,
}

/// A change to one path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvCommand {
    /// Sets and removes keys. The outcome is [`crate::model::outcome::Outcome::SecretSet`] with the version of the path.
    Write {
        /// The path.
        path: KvPath,
        /// By key; `None` removes the key.
        values: BTreeMap<String, Option<NewValue>>,
        /// Whether all other keys that the actor can see are removed.
        replace: bool,
        /// The version that the path must have; 0 also matches a path without keys, unless the mount deletes like Vault.
        check_and_set: Option<u32>,
        /// For imports: the number of the new version of the path and of its keys. It must exceed the current one.
        as_version: Option<u32>,
    },
    /// Replaces the custom metadata.
    SetMetadata(KvPath, BTreeMap<String, String>),
    /// Destroys all values of the keys that the actor can see, and deletes the variables that no policy declares.
    Purge(KvPath),
    /// Deletes the current secret in the way that the mount selects.
    Delete(KvPath),
    /// Changes those of the versions that exist.
    ChangeVersions(KvPath, VersionAction, BTreeSet<u32>),
    /// Changes the settings and the custom metadata.
    ChangeMetadata {
        /// The path.
        path: KvPath,
        /// The settings.
        settings: SettingsChange,
        /// By name; `None` removes an entry.
        custom: Option<BTreeMap<String, Option<String>>>,
        /// Whether the path must exist, and keeps the entries that `custom` does not name.
        is_patch: bool,
    },
    /// Changes the settings of the mount that has this path.
    Configure(KvPath, SettingsChange),
}

/// A change to the secrets of a folder: all of it happens, or none. See [`crate::rules::folder_write`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderWrite {
    /// The folder.
    pub folder: ResourceId,
    /// By name, which is relative to the folder and may contain slashes. `None` deletes a variable that no policy
    /// declares.
    pub values: BTreeMap<String, Option<NewValue>>,
    /// Whether a variable that has a value may get another one.
    pub overwrite: bool,
    /// The keys that are not written because they already have the requested value, with its fingerprint. The write is
    /// stale if one of them has changed. A version number would miss a variable that was deleted and added again.
    pub unchanged: BTreeMap<String, Fingerprint>,
}

/// The descriptions of variables that a [`FolderWrite`] adds, by name.
pub type Descriptions = BTreeMap<String, String>;

/// What a [`KvCommand`] did to the path itself. Its variables have ordinary events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvEvent {
    /// The path gets a new version with this number, even if no value has changed.
    Written(KvPath, u32),
    /// The custom metadata was replaced.
    MetadataSet(KvPath, BTreeMap<String, String>),
    /// The versions and the metadata were deleted.
    Purged(KvPath),
    /// The version that this entry writes is a secret without keys.
    WrittenEmpty(KvPath),
    /// Versions were deleted, undeleted or destroyed.
    VersionsChanged(KvPath, VersionAction, BTreeSet<u32>),
    /// The settings of the path were replaced.
    SettingsSet(KvPath, KvSettings),
    /// The settings of the mount with this policy were replaced.
    Configured(ResourceId, KvSettings),
}
