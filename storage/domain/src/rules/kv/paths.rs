//! Finds the mount and the keys of a path.

use crate::model::feature_level::FOLDERS;
use crate::model::kv::{KvPath, KvSettings};
use crate::model::records::{SecretVersion, Version};
use crate::state::{KV_ANNOTATION, KV_DELETION_ANNOTATION, State};
use crate::types::id::{AccountName, Id, ResourceId, ResourceKind};

/// The read-only mount that covers the whole account.
pub const BUILT_IN_MOUNT: &str = "conjur";
/// No mount can begin with one of these segments.
pub const RESERVED_MOUNTS: [&str; 5] = ["sys", "auth", "connect", "agent", BUILT_IN_MOUNT];
/// The only value of [`KV_DELETION_ANNOTATION`].
pub const VAULT_DELETION: &str = "vault";
/// Maximum number of keys in a path.
pub const KEYS_MAX: usize = 1000;

/// The version of Vault's KV API that a mount serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MountVersion {
    /// Paths have no versions.
    V1,
    /// Paths have versions and metadata.
    V2,
}

impl MountVersion {
    /// Parses the value of [`KV_ANNOTATION`].
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "1" => Some(Self::V1),
            "2" => Some(Self::V2),
            _ => None,
        }
    }
}

/// A policy with the annotation [`KV_ANNOTATION`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mount<'a> {
    /// The identifier of the policy.
    pub name: &'a str,
    /// The version of its API.
    pub version: MountVersion,
}

/// The shortest mount that is `path` or contains it.
pub fn mount<'a>(state: &State, account: &AccountName, path: &'a str) -> Option<Mount<'a>> {
    if RESERVED_MOUNTS.contains(&prefixes(path).next()?) {
        return None;
    }
    prefixes(path).find_map(|name| {
        let policy = Id::new(account.clone(), ResourceKind::Policy, name).ok()?;
        let version = MountVersion::parse(&state.annotation(&policy, KV_ANNOTATION)?.value)?;
        Some(Mount { name, version })
    })
}

pub(super) fn is_versioned(state: &State, path: &KvPath) -> bool {
    mount(state, path.account(), path.as_str())
        .is_some_and(|mount| mount.version == MountVersion::V2)
}

/// The policy of the mount that is a path or contains it.
pub fn mount_policy(state: &State, path: &KvPath) -> Option<ResourceId> {
    let name = mount(state, path.account(), path.as_str())?.name;
    Id::new(path.account().clone(), ResourceKind::Policy, name).ok()
}

/// Whether the mount of a path has selected Vault's way of deleting.
pub fn deletes_like_vault(state: &State, path: &KvPath) -> bool {
    mount_policy(state, path)
        .and_then(|policy| state.annotation(&policy, KV_DELETION_ANNOTATION))
        .is_some_and(|annotation| annotation.value == VAULT_DELETION)
}

/// The settings of the mount of a path.
pub fn mount_settings(state: &State, path: &KvPath) -> KvSettings {
    mount_policy(state, path).and_then(|policy| state.kv_config(&policy)).unwrap_or_default()
}

/// The settings of a path, without those of its mount.
pub fn own_settings(state: &State, path: &KvPath) -> KvSettings {
    state.kv_lifecycle(path).map_or_default(|lifecycle| lifecycle.settings)
}

/// Whether a path or its mount requires check-and-set.
pub fn requires_check_and_set(state: &State, path: &KvPath) -> bool {
    own_settings(state, path).cas_required || mount_settings(state, path).cas_required
}

/// Shortest first, and including the whole path.
pub(super) fn prefixes(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..end]).chain([path])
}

/// The mount to which a key passes when its owner is deleted; `None` if a policy declares it, or it is in no mount.
pub fn heir(state: &State, id: &ResourceId) -> Option<ResourceId> {
    if state.feature_level() < FOLDERS || state.resource(id)?.policy.is_some() {
        return None;
    }
    let (path, _) = KvPath::of(id)?;
    let name = mount(state, id.account(), path.as_str())?.name;
    Id::new(id.account().clone(), ResourceKind::Policy, name).ok()
}

/// Whether the current version of a variable has a value.
pub fn has_value(state: &State, id: &ResourceId) -> bool {
    let newest = state.secret(id).and_then(|secret| secret.versions.last_key_value());
    newest.is_some_and(|(_, record)| record.has_value())
}

/// The variables directly below a path, with or without a value, sorted by key. Deeper paths are skipped, not read.
pub fn variables<'a>(
    state: &'a State,
    path: &'a KvPath,
) -> impl Iterator<Item = (&'a str, &'a ResourceId)> {
    let prefix = [path.as_str(), "/"].concat();
    let from =
        move |first: &str| state.ids_from(path.account(), ResourceKind::Variable, &prefix, first);
    let mut candidates = from("");
    std::iter::from_fn(move || {
        loop {
            let id = candidates.next()?;
            let key = id.identifier().strip_prefix(path.as_str())?.strip_prefix('/')?;
            let Some((directory, _)) = key.split_once('/') else { return Some((key, id)) };
            // `0` is the character after `/`.
            candidates = from(&[directory, "0"].concat());
        }
    })
}

/// The keys that have a value, each with its variable and the current version of that variable.
pub fn keys<'a>(
    state: &'a State,
    path: &'a KvPath,
) -> impl Iterator<Item = (&'a str, &'a ResourceId, Version, &'a SecretVersion)> {
    variables(state, path).filter_map(|(key, id)| {
        let (version, record) = state.secret(id)?.versions.last_key_value()?;
        record.has_value().then_some((key, id, *version, record))
    })
}
