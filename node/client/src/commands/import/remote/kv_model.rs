//! The contents of a key-value (KV) mount, in Vault or in Conclave.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::api::kv_value::KvValue;

pub(super) type Fields = BTreeMap<String, KvValue>;
pub(super) type CustomMetadata = BTreeMap<String, String>;

pub(super) struct KvMount {
    pub(super) name: String,
    pub(super) is_versioned: bool,
    /// Whether the mount in Conclave deletes as Vault does, so that it can hold deleted and empty versions.
    pub(super) has_vault_deletion: bool,
    /// `None` if they are unknown.
    pub(super) settings: Option<Settings>,
    pub(super) secrets: Vec<KvSecret>,
}

/// The settings of a mount or of a path.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Settings {
    pub(super) cas_required: bool,
    pub(super) max_versions: usize,
}

#[derive(Default)]
pub(super) struct KvSecret {
    /// Without the mount.
    pub(super) path: String,
    /// In a mount without versions, a secret has only version 1.
    pub(super) versions: BTreeMap<u32, KvVersion>,
    pub(super) custom_metadata: CustomMetadata,
    /// `None` if they are unknown.
    pub(super) settings: Option<Settings>,
}

#[derive(PartialEq, Eq)]
pub(super) enum KvVersion {
    Readable(Fields),
    Deleted,
    Destroyed,
}

impl KvMount {
    /// `None` also if the target may be a server of an earlier release, which has no settings.
    pub(super) fn settings_to_copy(&self) -> Option<Settings> {
        self.settings.filter(|settings| *settings != Settings::default() || self.has_vault_deletion)
    }

    /// The number of keys in the current versions.
    pub(super) fn value_count(&self) -> usize {
        self.secrets.iter().map(KvSecret::value_count).sum()
    }
}

impl KvSecret {
    /// 0 if the secret has only metadata.
    pub(super) fn current_number(&self) -> u32 {
        self.versions.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// `None` unless the current version is readable.
    pub(super) fn current(&self) -> Option<&Fields> {
        self.versions.last_key_value()?.1.fields()
    }

    pub(super) fn value_count(&self) -> usize {
        self.current().map_or(0, BTreeMap::len)
    }

    pub(super) fn readable(&self) -> impl Iterator<Item = (u32, &Fields)> {
        self.versions.iter().filter_map(|(number, version)| Some((*number, version.fields()?)))
    }
}

impl KvVersion {
    pub(super) fn fields(&self) -> Option<&Fields> {
        match self {
            Self::Readable(fields) => Some(fields),
            Self::Deleted | Self::Destroyed => None,
        }
    }
}

/// Whether `all` has every entry of `part`.
pub(super) fn includes<V: PartialEq>(
    all: &BTreeMap<String, V>,
    part: &BTreeMap<String, V>,
) -> bool {
    part.iter().all(|(key, value)| all.get(key) == Some(value))
}
