//! The versions of paths. A log entry adds one version to each path whose keys it changes, whatever its command.
#![expect(clippy::wildcard_enum_match_arm, reason = "most events and rows do not concern paths")]

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::paths::{is_versioned, keys, mount, variables};
use crate::effect::{Effect, Row, RowKey};
use crate::event::Event;
use crate::feature_level::FOLDERS;
use crate::id::{ResourceId, ResourceKind};
use crate::journal_types::JournalEvent;
use crate::kv_types::{KvEvent, KvHistory, KvPath, KvVersion};
use crate::records::{SECRET_VERSIONS_KEPT, SecretVersion, Version};
use crate::state::State;
use crate::time::Timestamp;

/// Stands for a version of a variable whose name has since been reused. No variable has it.
const LOST: Version = Version(0);

/// The history of a path. A path that had values before it became part of a mount is at version 1.
pub fn history<'a>(state: &'a State, path: &KvPath) -> Option<Cow<'a, KvHistory>> {
    state.kv_history(path).map(Cow::Borrowed).or_else(|| {
        let written = keys(state, path).map(|(.., record)| record.created_at).max()?;
        Some(Cow::Owned(first_version(written)))
    })
}

fn first_version(created_at: Timestamp) -> KvHistory {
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

fn versions_after(history: &KvHistory, number: u32) -> &[KvVersion] {
    &history.versions[history.versions.partition_point(|version| version.number <= number)..]
}

/// What one log entry did to one path.
#[derive(Default)]
struct Change<'a> {
    written: Option<u32>,
    is_purged: bool,
    replaced: BTreeMap<String, Option<Version>>,
    /// The keys whose variables were deleted with their values, each with its newest version.
    deleted: BTreeMap<&'a str, Version>,
    /// The keys whose variables were restored from the trash.
    restored: BTreeSet<&'a str>,
    custom_metadata: Option<&'a BTreeMap<String, String>>,
}

/// The writes to histories that follow from an entry, which `state` already contains.
pub(crate) fn effects_of_entry(
    state: &State,
    at: Timestamp,
    events: &[Event],
    effects: &[Effect],
) -> Vec<Effect> {
    if !state.uses_kv() {
        return Vec::new();
    }
    let changes = changes(state, events, effects).into_iter();
    changes
        .filter(|(path, _)| state.kv_history(path).is_some() || is_versioned(state, path))
        .map(|(path, change)| match change.apply(state, &path, at) {
            Some(history) => Effect::put(Row::KvHistory(path, history)),
            None => Effect::Delete(RowKey::KvHistory(path)),
        })
        .collect()
}

fn changes<'a>(
    state: &State,
    events: &'a [Event],
    effects: &'a [Effect],
) -> BTreeMap<KvPath, Change<'a>> {
    let mut changes: BTreeMap<KvPath, Change<'a>> = BTreeMap::new();
    for event in events {
        let mut replace = |variable: &ResourceId, previous: Option<Version>| {
            if let Some((path, key)) = KvPath::of(variable) {
                changes.entry(path).or_default().replaced.entry(key.to_owned()).or_insert(previous);
            }
        };
        match event {
            Event::SecretVersionAdded { resource, version, .. }
            | Event::SecretRotated { resource, version, .. } => {
                replace(resource, value_before(state, resource, *version));
            }
            Event::Journal(JournalEvent::Restored(variable, _)) => {
                replace(variable, None);
                if let Some((path, key)) = KvPath::of(variable) {
                    changes.entry(path).or_default().restored.insert(key);
                }
            }
            Event::Kv(KvEvent::Written(path, number)) => {
                changes.entry(path.clone()).or_default().written = Some(*number);
            }
            Event::Kv(KvEvent::Purged(path)) => {
                changes.entry(path.clone()).or_default().is_purged = true;
            }
            Event::Kv(KvEvent::MetadataSet(path, metadata)) => {
                changes.entry(path.clone()).or_default().custom_metadata = Some(metadata);
            }
            _ => {}
        }
    }
    for effect in effects {
        match effect {
            Effect::Delete(RowKey::SecretVersion(variable, version))
                if state.secret(variable).is_none() =>
            {
                if let Some((path, key)) = KvPath::of(variable) {
                    let newest =
                        changes.entry(path).or_default().deleted.entry(key).or_insert(*version);
                    *newest = (*newest).max(*version);
                }
            }
            // A path that has only metadata has no variable to be deleted with.
            Effect::Delete(RowKey::Resource(policy)) if policy.kind() == ResourceKind::Policy => {
                for path in state.kv_paths_in(policy).filter(|path| !is_kept(state, path)) {
                    changes.entry(path.clone()).or_default().is_purged = true;
                }
            }
            _ => {}
        }
    }
    changes
}

fn value_before(state: &State, variable: &ResourceId, added: Version) -> Option<Version> {
    let (version, record) =
        state.secret(variable)?.versions.iter().rfind(|(version, _)| **version < added)?;
    (!record.is_removed()).then_some(*version)
}

/// Whether a path outlives a policy above it.
fn is_kept(state: &State, path: &KvPath) -> bool {
    has_versions(state, path)
        || state.feature_level() >= FOLDERS && mount(state, path.account(), path.as_str()).is_some()
}

fn has_versions(state: &State, path: &KvPath) -> bool {
    variables(state, path).any(|(_, id)| state.secret(id).is_some())
}

impl Change<'_> {
    /// The new history; `None` if the path no longer exists.
    fn apply(mut self, state: &State, path: &KvPath, at: Timestamp) -> Option<KvHistory> {
        // The trash does not keep custom metadata.
        let has_metadata = state.kv_history(path).is_some_and(|one| one.custom_metadata.is_some());
        let remains =
            || if has_metadata { is_kept(state, path) } else { has_versions(state, path) };
        if self.is_purged || !self.deleted.is_empty() && !remains() {
            return None;
        }
        let mut history = (state.kv_history(path).cloned())
            .or_else(|| self.previously_written(state, path, at).map(first_version))
            .unwrap_or(KvHistory { created_at: at, ..KvHistory::default() });
        if let Some(metadata) = self.custom_metadata {
            history.custom_metadata = Some(metadata.clone());
        }
        if state.feature_level() >= FOLDERS {
            self.forget_predecessors(state, path, &mut history);
            for (key, newest) in &self.deleted {
                self.replaced.entry((*key).to_owned()).or_insert(Some(*newest));
            }
        } else {
            for version in &mut history.versions {
                version.replaced.retain(|key, _| !self.deleted.contains_key(key.as_str()));
            }
        }
        if self.written.is_some() || !self.replaced.is_empty() || !self.deleted.is_empty() {
            let number = self.written.unwrap_or(history.current_version().saturating_add(1));
            history.versions.push(KvVersion { number, created_at: at, replaced: self.replaced });
            history.versions.drain(..history.versions.len().saturating_sub(SECRET_VERSIONS_KEPT));
        }
        // No version precedes the oldest one.
        if let Some(oldest) = history.versions.first_mut() {
            oldest.replaced.clear();
        }
        Some(history)
    }

    /// Earlier versions keep referring to a deleted variable, so that an undo makes them whole again. Another variable
    /// of that name reuses the version numbers, and must not be taken for it.
    fn forget_predecessors(&self, state: &State, path: &KvPath, history: &mut KvHistory) {
        for (key, _) in self.replaced.iter().filter(|(_, previous)| previous.is_none()) {
            let references =
                history.versions.iter_mut().filter_map(|one| one.replaced.get_mut(key));
            let references: Vec<&mut Version> = references.filter_map(Option::as_mut).collect();
            let secret = path.variable(key).ok().and_then(|id| state.secret(&id));
            let Some(versions) = secret.map(|secret| &secret.versions) else { continue };
            let is_same_variable = if self.restored.contains(key.as_str()) {
                let newest = versions.last_key_value().map(|(version, _)| *version);
                references.last().map(|last| **last) == newest
                    && references.iter().all(|one| **one != LOST)
            } else {
                versions.keys().nth(1).is_some()
            };
            for reference in references.into_iter().filter(|_| !is_same_variable) {
                *reference = LOST;
            }
        }
    }

    /// When a value of the path was last set before this entry; `None` if it had no values.
    fn previously_written(&self, state: &State, path: &KvPath, at: Timestamp) -> Option<Timestamp> {
        let times = variables(state, path).filter_map(|(key, id)| {
            let versions = &state.secret(id)?.versions;
            let record = match self.replaced.get(key) {
                Some(previous) => versions.get(previous.as_ref()?)?,
                None => versions.last_key_value()?.1,
            };
            record.has_value().then_some(record.created_at)
        });
        times.max().or((!self.deleted.is_empty()).then_some(at))
    }
}
