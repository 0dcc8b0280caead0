//! Deletes, undeletes and destroys the values in the trash together with the versions of the KV paths that contain them.
//!
//! The row [`KvTrash`] leads from a path to these values, so that no entry has to search the journal.

use std::collections::{BTreeMap, BTreeSet};

use super::archive::{Archive, Changes, Write};
use crate::model::command::Command;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::VAULT_MIGRATION;
use crate::model::journal::JournalEvent;
use crate::model::kv::{
    KvEvent, KvHistory, KvLifecycle, KvPath, KvTrash, KvTrashedValue, VersionAction,
};
use crate::model::records::{Availability, SecretVersion, Version};
use crate::rules::kv;
use crate::rules::secrets::destruction_effects;
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::LogIndex;

/// The values that one entry has moved to the trash, by path.
pub(crate) type Added = BTreeMap<KvPath, Vec<KvTrashedValue>>;

/// Whether a command sets a variable of a path that has values in the trash, and may therefore drop their versions.
pub(crate) fn is_affected_by(state: &State, command: &Command) -> bool {
    let (Command::SetSecret { resource, .. } | Command::ImportSecret { resource, .. }) = command
    else {
        return false;
    };
    KvPath::of(resource).is_some_and(|(path, _)| state.kv_trash(&path).is_some())
}

/// The values that an entry has deleted from the paths that remain.
pub(crate) fn added(before: &State, after: &State, entry: LogIndex, effects: &[Effect]) -> Added {
    let mut added = Added::new();
    if after.feature_level() < VAULT_MIGRATION
        || after.retention().is_none_or(|row| row.undo_days == 0)
    {
        return added;
    }
    let paths = effects.iter().filter_map(|effect| {
        let Effect::Delete(RowKey::SecretVersion(id, _)) = effect else { return None };
        let (path, _) = KvPath::of(id)?;
        (after.secret(id).is_none() && after.kv_history(&path).is_some()).then_some(path)
    });
    for path in paths.collect::<BTreeSet<KvPath>>() {
        let values = deleted_values(before, after, entry, &path);
        added.insert(path, values);
    }
    added
}

fn deleted_values(
    before: &State,
    after: &State,
    entry: LogIndex,
    path: &KvPath,
) -> Vec<KvTrashedValue> {
    let history = kv::history(before, path).unwrap_or_default();
    let mut values = BTreeMap::<(ResourceId, Version), BTreeSet<u32>>::new();
    for number in history.versions.iter().map(|version| version.number) {
        if before.kv_lifecycle(path).is_some_and(|one| one.destroyed.contains(&number)) {
            continue;
        }
        for (_, id, version) in kv::keys_at(before, path, &history, number) {
            let record = before.secret(id).and_then(|secret| secret.versions.get(&version));
            if record.is_some_and(SecretVersion::is_stored) && after.secret(id).is_none() {
                values.entry((id.clone(), version)).or_default().insert(number);
            }
        }
    }
    values
        .into_iter()
        .map(|((variable, version), holders)| KvTrashedValue { entry, variable, version, holders })
        .collect()
}

/// What follows for the trash from an entry that `state` already contains. `writes` are its changes of the archive.
///
/// The `added` values stay as they are until the path changes again, so that their deletion can be undone.
pub(crate) fn follow<A: Archive>(
    state: &State,
    archive: &A,
    events: &[Event],
    effects: &[Effect],
    writes: &[Write],
    mut added: Added,
) -> Result<Changes, A::Error> {
    let mut changes = Changes::default();
    let paths = effects.iter().filter_map(|effect| {
        let Effect::Put(row) = effect else { return None };
        let Row::KvHistory(path, _) = row.as_ref() else { return None };
        (state.kv_trash(path).is_some() || added.contains_key(path)).then_some(path)
    });
    let paths: BTreeSet<&KvPath> = paths.collect();
    if paths.is_empty() {
        return Ok(changes);
    }
    let restored = writes.iter().filter_map(|write| {
        let Write::Trash(entry, Effect::Delete(RowKey::SecretVersion(id, _))) = write else {
            return None;
        };
        Some((*entry, id))
    });
    let restored: BTreeSet<(LogIndex, &ResourceId)> = restored.collect();
    let expired = state.retention().map_or_default(|row| row.trash_after);
    let unchanged = KvLifecycle::default();
    for path in paths {
        let Some(history) = state.kv_history(path) else { continue };
        let lifecycle = state.kv_lifecycle(path).unwrap_or(&unchanged);
        let action = events.iter().find_map(|event| {
            let Event::Kv(KvEvent::VersionsChanged(target, action, numbers)) = event else {
                return None;
            };
            (target == path).then_some((*action, numbers))
        });
        let destroys_dropped = kv::destroys_dropped_values(state, path, lifecycle.settings);
        let versions = Versions { history, lifecycle, action, destroys_dropped };
        let (stored, mut values) = (state.kv_trash(path), Vec::new());
        for value in stored.into_iter().flat_map(|trash| &trash.0) {
            if value.entry > expired && !restored.contains(&(value.entry, &value.variable)) {
                values.extend(versions.update(archive, value, &mut changes)?);
            }
        }
        values.extend(added.remove(path).unwrap_or_default());
        let trash = (!values.is_empty()).then_some(KvTrash(values));
        if trash.as_ref() != stored {
            changes.effects.push(match trash {
                Some(trash) => Effect::put(Row::KvTrash(path.clone(), trash)),
                None => Effect::Delete(RowKey::KvTrash(path.clone())),
            });
        }
    }
    // The values of one variable are adjacent, and share an event.
    changes.events.dedup();
    Ok(changes)
}

/// The versions of a path at the end of an entry.
struct Versions<'a> {
    history: &'a KvHistory,
    lifecycle: &'a KvLifecycle,
    action: Option<(VersionAction, &'a BTreeSet<u32>)>,
    destroys_dropped: bool,
}

impl Versions<'_> {
    /// Returns the value if a version still contains it.
    fn update<A: Archive>(
        &self,
        archive: &A,
        value: &KvTrashedValue,
        changes: &mut Changes,
    ) -> Result<Option<KvTrashedValue>, A::Error> {
        let (entry, id, version) = (value.entry, &value.variable, value.version);
        let destroyed = &self.lifecycle.destroyed;
        let numbers = self.history.versions.iter().map(|one| one.number);
        let holders: BTreeSet<u32> =
            numbers.filter(|one| value.holders.contains(one) && !destroyed.contains(one)).collect();
        let action = self.action.filter(|(_, numbers)| !numbers.is_disjoint(&holders));
        if action.is_none() && holders == value.holders {
            return Ok(Some(value.clone()));
        }
        let row = archive.trashed_row(entry, &RowKey::SecretVersion(id.clone(), version))?;
        let Some(Row::SecretVersion(_, _, record)) = row else { return Ok(None) };
        if !record.is_stored() {
            return Ok(None);
        }
        if holders.is_empty() {
            if self.destroys_dropped || !destroyed.is_disjoint(&value.holders) {
                let effects = destruction_effects(id, version, &record);
                changes.writes.extend(effects.map(|effect| Write::Trash(entry, effect)));
                changes
                    .events
                    .push(Event::Journal(JournalEvent::DeletedDestroyed(id.clone(), entry)));
            }
            return Ok(None);
        }
        let availability = if !holders.iter().any(|one| self.lifecycle.is_live(*one)) {
            Availability::Deleted
        } else if matches!(action, Some((VersionAction::Undelete, _))) {
            Availability::Available
        } else {
            record.availability()
        };
        if availability != record.availability() {
            let fingerprint = record.fingerprint.with_availability(availability);
            let row =
                Row::SecretVersion(id.clone(), version, SecretVersion { fingerprint, ..record });
            changes.writes.push(Write::Trash(entry, Effect::put(row)));
        }
        Ok(Some(KvTrashedValue { entry, variable: id.clone(), version, holders }))
    }
}
