//! The versions of a path, and the keys that each of them has.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::paths::{keys, variables};
use crate::model::kv::{KvHistory, KvPath, KvVersion};
use crate::model::records::{SecretVersion, Version};
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

/// The history of a path. A path that had values before it became part of a mount is at version 1.
pub fn history<'a>(state: &'a State, path: &KvPath) -> Option<Cow<'a, KvHistory>> {
    state.kv_history(path).map(Cow::Borrowed).or_else(|| {
        let written = keys(state, path).map(|(.., record)| record.created_at).max()?;
        Some(Cow::Owned(first_version(written)))
    })
}

pub(super) fn first_version(created_at: Timestamp) -> KvHistory {
    let versions = vec![KvVersion { number: 1, created_at, replaced: BTreeMap::new() }];
    KvHistory { created_at, versions, custom_metadata: None }
}

/// The keys of one of the versions in `history`, each with its variable and the version of that variable. The value
/// may have been destroyed since.
pub fn keys_at<'a>(
    state: &'a State,
    path: &'a KvPath,
    history: &'a KvHistory,
    number: u32,
) -> impl Iterator<Item = (&'a str, &'a ResourceId, Version)> {
    let later = versions_after(history, number);
    variables(state, path).filter_map(move |(key, id)| {
        if let Some(replaced) = later.iter().find_map(|version| version.replaced.get(key)) {
            let version = (*replaced)?;
            // A variable can be deleted after its key was removed.
            let record = state.secret(id).and_then(|secret| secret.versions.get(&version));
            return (!record.is_some_and(SecretVersion::is_removed)).then_some((key, id, version));
        }
        let (version, record) = state.secret(id)?.versions.last_key_value()?;
        (!record.is_removed()).then_some((key, id, *version))
    })
}

/// The keys of a version that [`keys_at`] lacks, because their variables have been deleted.
pub fn deleted_keys_at<'a>(
    state: &State,
    path: &KvPath,
    history: &'a KvHistory,
    number: u32,
) -> Vec<&'a str> {
    let mut first = BTreeMap::new();
    for (key, version) in versions_after(history, number).iter().flat_map(|later| &later.replaced) {
        first.entry(key.as_str()).or_insert(*version);
    }
    let is_deleted = |key: &str| path.variable(key).is_ok_and(|id| state.resource(&id).is_none());
    first.retain(|key, version| version.is_some() && is_deleted(key));
    first.into_keys().collect()
}

/// Whether a version contains a value in the trash, even if another variable has taken its name since.
pub(super) fn has_trashed_value(state: &State, path: &KvPath, number: u32) -> bool {
    let mut values = state.kv_trash(path).into_iter().flat_map(|trash| &trash.0);
    values.any(|value| value.holders.contains(&number))
}

fn versions_after(history: &KvHistory, number: u32) -> &[KvVersion] {
    &history.versions[history.versions.partition_point(|version| version.number <= number)..]
}
