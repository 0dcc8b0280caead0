//! A log entry adds one version to each path whose keys it changes, whatever its command.
#![expect(clippy::wildcard_enum_match_arm, reason = "most events and rows do not concern paths")]

use std::collections::{BTreeMap, BTreeSet};

use super::lifecycle::{self, Step};
use super::paths::{is_versioned, mount, own_settings, variables};
use super::versions::first_version;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::{FOLDERS, VAULT_MIGRATION};
use crate::model::journal::JournalEvent;
use crate::model::kv::{
    KvEvent, KvHistory, KvLifecycle, KvPath, KvSettings, KvTrashedValue, KvVersion,
};
use crate::model::records::{SECRET_VERSIONS_KEPT, Secret, SecretVersion, Version};
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind};
use crate::types::time::{LogIndex, Timestamp};

/// Stands for a version of a variable whose name has since been reused. No variable has it.
const LOST: Version = Version(0);

/// What one log entry did to one path.
#[derive(Default)]
struct Change<'a> {
    written: Option<u32>,
    is_purged: bool,
    replaced: BTreeMap<String, Option<Version>>,
    /// The keys whose variables were deleted with their values, each with its newest version.
    deleted: BTreeMap<&'a str, Version>,
    /// The keys whose variables were restored, each with the entry in whose trash it was.
    restored: BTreeMap<&'a str, LogIndex>,
    /// The old and the new name of each key that was renamed within the path.
    renamed: Vec<(&'a str, &'a str)>,
    /// The keys that an undo has moved back from another path.
    returned: BTreeSet<&'a str>,
    custom_metadata: Option<&'a BTreeMap<String, String>>,
    step: Step<'a>,
}

/// What follows from an entry, which `state` already contains: the writes to paths, and the events of their variables.
pub(crate) fn consequences(
    state: &State,
    at: Timestamp,
    events: &[Event],
    effects: &[Effect],
) -> (Vec<Effect>, Vec<Event>) {
    let (mut writes, mut followers) = (Vec::new(), Vec::new());
    for effect in effects {
        if let Effect::Delete(RowKey::Resource(mount)) = effect
            && state.kv_config(mount).is_some()
        {
            writes.push(Effect::Delete(RowKey::KvConfig(mount.clone())));
        }
    }
    if !state.uses_kv() {
        return (writes, followers);
    }
    for (path, change) in changes(state, events, effects) {
        if state.kv_history(&path).is_none() && !is_versioned(state, &path) {
            continue;
        }
        let stored = state.kv_lifecycle(&path);
        let lifecycle = if let Some((mut history, step)) = change.apply(state, &path, at) {
            let mut lifecycle = stored.cloned().unwrap_or_default();
            if state.feature_level() >= VAULT_MIGRATION {
                let rows = (&mut history, &mut lifecycle);
                followers.extend(lifecycle::advance(state, &path, at, step, rows));
            }
            history.versions.drain(..history.versions.len().saturating_sub(SECRET_VERSIONS_KEPT));
            // No version precedes the oldest one.
            if let Some(oldest) = history.versions.first_mut() {
                oldest.replaced.clear();
            }
            writes.push(Effect::put(Row::KvHistory(path.clone(), history)));
            Some(lifecycle).filter(|lifecycle| *lifecycle != KvLifecycle::default())
        } else {
            writes.push(Effect::Delete(RowKey::KvHistory(path.clone())));
            if state.kv_trash(&path).is_some() {
                writes.push(Effect::Delete(RowKey::KvTrash(path.clone())));
            }
            None
        };
        if lifecycle.as_ref() != stored {
            writes.push(match lifecycle {
                Some(lifecycle) => Effect::put(Row::KvLifecycle(path, lifecycle)),
                None => Effect::Delete(RowKey::KvLifecycle(path)),
            });
        }
    }
    (writes, followers)
}

fn changes<'a>(
    state: &State,
    events: &'a [Event],
    effects: &'a [Effect],
) -> BTreeMap<KvPath, Change<'a>> {
    let mut changes: BTreeMap<KvPath, Change<'a>> = BTreeMap::new();
    let mut undone = LogIndex::default();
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
            Event::Journal(JournalEvent::Undone(_, entry)) => undone = *entry,
            Event::Journal(JournalEvent::Restored(variable, _)) => {
                replace(variable, None);
                if let Some((path, key)) = KvPath::of(variable) {
                    changes.entry(path).or_default().restored.insert(key, undone);
                }
            }
            Event::Journal(JournalEvent::Moved { from, to }) if state.secret(to).is_some() => {
                let Some((path, key)) = KvPath::of(to) else { continue };
                let old_key = KvPath::of(from).filter(|(old, _)| *old == path).map(|(_, key)| key);
                let change = changes.entry(path).or_default();
                if let Some(old_key) = old_key {
                    change.renamed.push((old_key, key));
                    continue;
                }
                // Like a variable from the trash, it comes with earlier versions.
                change.replaced.entry(key.to_owned()).or_insert(None);
                change.restored.insert(key, LogIndex::default());
                if undone != LogIndex::default() {
                    change.returned.insert(key);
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
            Event::Kv(KvEvent::WrittenEmpty(path)) => {
                changes.entry(path.clone()).or_default().step.is_empty = true;
            }
            Event::Kv(KvEvent::VersionsChanged(path, action, numbers)) => {
                changes.entry(path.clone()).or_default().step.action = Some((*action, numbers));
            }
            Event::Kv(KvEvent::SettingsSet(path, settings)) => {
                changes.entry(path.clone()).or_default().step.settings = Some(*settings);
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
    // An undo that restores the history of a path has returned the path to a version that it already has.
    for effect in effects {
        if let Effect::Put(row) = effect
            && let Row::KvHistory(path, _) = row.as_ref()
        {
            changes.remove(path);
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

impl<'a> Change<'a> {
    /// The new history, from which no version has been dropped yet; `None` if the path no longer exists.
    fn apply(
        mut self,
        state: &State,
        path: &KvPath,
        at: Timestamp,
    ) -> Option<(KvHistory, Step<'a>)> {
        // Metadata and settings outlive the last variable, because a client can set them without one.
        let has_metadata = state.kv_history(path).is_some_and(|one| one.custom_metadata.is_some())
            || own_settings(state, path) != KvSettings::default();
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
        // The earlier versions keep a renamed key, so that deleting or destroying one of them still reaches its value.
        for (old, new) in &self.renamed {
            self.deleted.remove(old);
            for replaced in history.versions.iter_mut().map(|version| &mut version.replaced) {
                replaced.remove(*new);
                if let Some(previous) = replaced.remove(*old) {
                    replaced.insert((*new).to_owned(), previous);
                }
            }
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
        let is_written = self.written.is_some();
        let step = Step {
            adds_version: is_written
                || !self.replaced.is_empty()
                || !self.deleted.is_empty()
                || !self.renamed.is_empty(),
            is_written,
            restores: !self.restored.is_empty(),
            ..self.step
        };
        if step.adds_version {
            let number = self.written.unwrap_or(history.current_version().saturating_add(1));
            history.versions.push(KvVersion { number, created_at: at, replaced: self.replaced });
        }
        Some((history, step))
    }

    /// Earlier versions keep referring to a deleted variable, so that an undo makes them whole again. Another variable
    /// of that name reuses the version numbers, and must not be taken for it.
    fn forget_predecessors(&self, state: &State, path: &KvPath, history: &mut KvHistory) {
        for (key, _) in self.replaced.iter().filter(|(_, previous)| previous.is_none()) {
            let Ok(id) = path.variable(key) else { continue };
            let Some(secret) = state.secret(&id) else { continue };
            if let Some(entry) = self.restored.get(key.as_str())
                && state.feature_level() >= VAULT_MIGRATION
                && !self.returned.contains(key.as_str())
            {
                let trash = state.kv_trash(path).into_iter().flat_map(|trash| &trash.0);
                let values = trash.filter(|value| value.entry == *entry && value.variable == id);
                refer_to(history, key, secret, &values.collect::<Vec<_>>());
                continue;
            }
            let references =
                history.versions.iter_mut().filter_map(|one| one.replaced.get_mut(key));
            let references: Vec<&mut Version> = references.filter_map(Option::as_mut).collect();
            let versions = &secret.versions;
            let is_same_variable = if self.restored.contains_key(key.as_str()) {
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

/// Makes the versions that contain a restored value refer to it, and no others. Their references cannot tell which these
/// are if the name has been reused, or if the variable was deleted at a level that erased them.
fn refer_to(history: &mut KvHistory, key: &str, secret: &Secret, restored: &[&KvTrashedValue]) {
    let is_removal =
        |version: &Version| secret.versions.get(version).is_some_and(SecretVersion::is_removed);
    // What the version at `position` contained, according to the old references and to the new ones.
    let (mut old, mut new) = (None, None);
    for position in (1..history.versions.len()).rev() {
        let previous = history.versions[position - 1].number;
        let replaced = &mut history.versions[position].replaced;
        old = replaced.get(key).copied().unwrap_or(old);
        let value = restored.iter().find(|value| value.holders.contains(&previous));
        let other = old.filter(|version| !is_removal(version)).and(Some(LOST));
        let contained = value.map(|value| value.version).or(other);
        if contained == new {
            replaced.remove(key);
        } else {
            replaced.insert(key.to_owned(), contained);
        }
        new = contained;
    }
}
