//! Decides the commands that change a path.
//!
//! Narrow privileges fail closed. Only the KV routes accept parts of `update`, such as `write` and `delete`. Every
//! other route requires `update`, so an imported role cannot gain the privilege to destroy.

use std::collections::{BTreeMap, BTreeSet};

use super::paths::{
    KEYS_MAX, deletes_like_vault, is_versioned, keys, mount_policy, mount_settings, own_settings,
    requires_check_and_set, variables,
};
use super::place::{
    KEY_BYTES_MAX, Place, is_valid_key, may_change, may_configure, may_write_metadata, set_value,
    shown,
};
use super::versions::{deleted_keys_at, has_trashed_value, history, keys_at};
use crate::access::rbac::{Subject, is_visible};
use crate::model::event::Event;
use crate::model::feature_level::VAULT_MIGRATION;
use crate::model::journal::JournalEvent;
use crate::model::kv::{KvCommand, KvEvent, KvPath, KvSettings, SettingsChange, VersionAction};
use crate::model::outcome::reason;
use crate::model::outcome::{Outcome, Rejection};
use crate::model::records::{NewValue, SECRET_VERSIONS_KEPT, Version};
use crate::state::State;
use crate::types::id::ResourceId;

/// Maximum size of the names and values of a path's custom metadata.
pub const METADATA_BYTES_MAX: usize = 40 << 10;

type Decision = Result<(Vec<Event>, Outcome), Rejection>;

pub(crate) fn decide(state: &State, actor: Subject<'_>, command: &KvCommand) -> Decision {
    let (KvCommand::Write { path, .. }
    | KvCommand::SetMetadata(path, _)
    | KvCommand::Purge(path)
    | KvCommand::Delete(path)
    | KvCommand::ChangeVersions(path, ..)
    | KvCommand::ChangeMetadata { path, .. }
    | KvCommand::Configure(path, _)) = command;
    let place = Place::of(state, path);
    if !place.is_mounted {
        return Err(Rejection::NotFound { resource: path.0.clone() });
    }
    let (may_add, privilege) = (place.allows_adding(actor), privilege_for(state, path, command));
    let writer = Writer { state, actor, path, may_add, privilege, place };
    // Even a command that names no key changes the path, and reveals its version.
    writer.require(match command {
        KvCommand::Write { replace: true, .. } => {
            may_add || may_change(state, actor, privilege, path)
        }
        KvCommand::Write { replace: false, .. }
        | KvCommand::Purge(_)
        | KvCommand::Delete(_)
        | KvCommand::ChangeVersions(..) => writer.place.allows_managing(actor, privilege),
        KvCommand::SetMetadata(..) => may_write_metadata(state, actor, path, false),
        KvCommand::ChangeMetadata { is_patch, .. } => {
            may_write_metadata(state, actor, path, *is_patch)
        }
        KvCommand::Configure(..) => may_configure(state, actor, path),
    })?;
    match command {
        KvCommand::Write { values, replace, check_and_set, as_version, .. } => {
            writer.write_secret(values, *replace, *check_and_set, *as_version)
        }
        KvCommand::SetMetadata(_, metadata) => writer.set_metadata(metadata),
        KvCommand::Purge(_) => writer.purge(),
        KvCommand::Delete(_) => writer.delete(),
        KvCommand::ChangeVersions(_, action, numbers) => writer.change_versions(*action, numbers),
        KvCommand::ChangeMetadata { settings, custom, is_patch, .. } => {
            writer.change_metadata(*settings, custom.as_ref(), *is_patch)
        }
        KvCommand::Configure(_, change) => writer.configure(*change),
    }
}

/// The narrowest privilege that allows a command to change a key.
fn privilege_for(state: &State, path: &KvPath, command: &KvCommand) -> &'static str {
    match command {
        KvCommand::Write { replace: true, .. } => "write",
        KvCommand::Write { replace: false, .. } => "patch",
        KvCommand::Delete(_) => "delete",
        KvCommand::Purge(_) if !is_versioned(state, path) => "delete",
        KvCommand::ChangeVersions(..) => "destroy",
        KvCommand::Purge(_)
        | KvCommand::SetMetadata(..)
        | KvCommand::ChangeMetadata { is_patch: false, .. }
        | KvCommand::Configure(..) => "manage",
        KvCommand::ChangeMetadata { is_patch: true, .. } => "update",
    }
}

/// Whether a policy declares a variable or, from the level that keeps those, a permit or annotation on it.
fn is_declared(state: &State, id: &ResourceId) -> bool {
    state.resource(id).is_none_or(|variable| variable.policy.is_some())
        || state.feature_level() >= VAULT_MIGRATION
            && (state.permissions(id).iter().any(|(_, permit)| permit.policy.is_some())
                || state.annotations(id).any(|(_, annotation)| annotation.policy.is_some()))
}

fn changed(before: KvSettings, change: SettingsChange) -> Result<KvSettings, Rejection> {
    let settings = change.applied_to(before);
    if usize::try_from(settings.max_versions).is_ok_and(|count| count <= SECRET_VERSIONS_KEPT) {
        return Ok(settings);
    }
    Err(Rejection::Invalid(reason::too_many_versions(settings.max_versions, SECRET_VERSIONS_KEPT)))
}

struct Writer<'a> {
    state: &'a State,
    actor: Subject<'a>,
    path: &'a KvPath,
    may_add: bool,
    privilege: &'static str,
    place: Place<'a>,
}

impl Writer<'_> {
    /// A write by a client, as opposed to the one that stands for a deletion.
    fn write_secret(
        &self,
        values: &BTreeMap<String, Option<NewValue>>,
        replace: bool,
        check_and_set: Option<u32>,
        as_version: Option<u32>,
    ) -> Decision {
        let (state, path) = (self.state, self.path);
        let (mut events, outcome) = self.write(values, replace, check_and_set, as_version)?;
        if state.feature_level() < VAULT_MIGRATION || !is_versioned(state, path) {
            return Ok((events, outcome));
        }
        if check_and_set.is_none() && requires_check_and_set(state, path) {
            return Err(Rejection::Invalid(reason::check_and_set_required()));
        }
        let current = self.current_version();
        if check_and_set.is_some_and(|expected| expected != current)
            && deletes_like_vault(state, path)
        {
            return Err(Rejection::VersionMismatch);
        }
        if !replace && state.kv_lifecycle(path).is_some_and(|one| !one.is_live(current)) {
            return Err(self.not_found());
        }
        if values.values().all(Option::is_none)
            && keys(state, path).all(|(key, id, ..)| {
                (replace || values.contains_key(key)) && is_visible(state, self.actor, id)
            })
        {
            events.push(Event::Kv(KvEvent::WrittenEmpty(path.clone())));
        }
        Ok((events, outcome))
    }

    fn write(
        &self,
        values: &BTreeMap<String, Option<NewValue>>,
        replace: bool,
        check_and_set: Option<u32>,
        as_version: Option<u32>,
    ) -> Decision {
        let (state, path) = (self.state, self.path);
        // `update` on its folder does not create a path, not even one without keys. It can fill a declared variable,
        // which `write` cannot.
        self.require(
            self.may_add
                || history(state, path).is_some()
                || variables(state, path).next().is_some()
                    && may_change(state, self.actor, "update", path),
        )?;
        let present: BTreeMap<_, _> = keys(state, path).map(|(key, id, ..)| (key, id)).collect();
        let mut events = Vec::new();
        let (mut added, mut removed) = (0, 0);
        for (key, id) in &present {
            if values.get(*key).map_or(replace, Option::is_none)
                && is_visible(state, self.actor, id)
            {
                self.require(self.may_change_key(id))?;
                events.extend(set_value(state, id, None, as_version));
                removed += 1;
            }
        }
        let mut changes_keys = removed > 0;
        for (key, value) in values.iter().filter(|(_, value)| value.is_some()) {
            added += usize::from(!present.contains_key(key.as_str()));
            if added > 0 && present.len() + added - removed > KEYS_MAX {
                return Err(Rejection::Invalid(reason::too_many_keys(KEYS_MAX)));
            }
            let id = self.variable(key)?;
            if state.resource(&id).is_some() {
                self.require(self.may_change_key(&id))?;
            } else {
                self.require(self.may_add)?;
                events.extend(self.place.add_variable(self.actor, &id)?);
                changes_keys = true;
            }
            events.extend(set_value(state, &id, value.as_ref(), as_version));
        }
        self.place.check_change(changes_keys, added > 0)?;
        let current = self.current_version();
        if check_and_set
            .is_some_and(|expected| expected != current && (expected > 0 || !present.is_empty()))
        {
            return Err(Rejection::VersionMismatch);
        }
        let number = as_version.unwrap_or(current.saturating_add(1));
        if number <= current {
            return Err(Rejection::Invalid(reason::kv_version_not_greater(current, number)));
        }
        events.push(Event::Kv(KvEvent::Written(path.clone(), number)));
        Ok((events, Outcome::SecretSet { version: Version(number), added: true }))
    }

    fn set_metadata(&self, metadata: &BTreeMap<String, String>) -> Decision {
        self.require_versioned()?;
        let bytes: usize = metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > METADATA_BYTES_MAX {
            return Err(Rejection::Invalid(reason::metadata_too_large(bytes, METADATA_BYTES_MAX)));
        }
        Ok((
            vec![Event::Kv(KvEvent::MetadataSet(self.path.clone(), metadata.clone()))],
            Outcome::Done,
        ))
    }

    fn change_metadata(
        &self,
        change: SettingsChange,
        custom: Option<&BTreeMap<String, Option<String>>>,
        is_patch: bool,
    ) -> Decision {
        let (state, path) = (self.state, self.path);
        self.require_versioned()?;
        if is_patch && history(state, path).is_none() {
            return Err(self.not_found());
        }
        let before = own_settings(state, path);
        let settings = changed(before, change)?;
        if settings.max_versions != before.max_versions {
            // The limit destroys values.
            self.require(variables(state, path).all(|(_, id)| self.may_change_key(id)))?;
            self.place.require_unmanaged()?;
        }
        let mut events = vec![Event::Kv(KvEvent::SettingsSet(path.clone(), settings))];
        if let Some(custom) = custom {
            let kept = state.kv_history(path).filter(|_| is_patch);
            let mut metadata = kept.and_then(|one| one.custom_metadata.clone()).unwrap_or_default();
            for (name, value) in custom {
                match value {
                    Some(value) => metadata.insert(name.clone(), value.clone()),
                    None => metadata.remove(name),
                };
            }
            events.extend(self.set_metadata(&metadata)?.0);
        }
        Ok((events, Outcome::Done))
    }

    fn configure(&self, change: SettingsChange) -> Decision {
        self.require_versioned()?;
        let policy = mount_policy(self.state, self.path)
            .filter(|policy| policy.identifier() == self.path.as_str())
            .ok_or_else(|| self.not_found())?;
        let settings = changed(mount_settings(self.state, self.path), change)?;
        Ok((vec![Event::Kv(KvEvent::Configured(policy, settings))], Outcome::Done))
    }

    fn delete(&self) -> Decision {
        if !deletes_like_vault(self.state, self.path) {
            self.write(&BTreeMap::new(), true, None, None)
        } else if is_versioned(self.state, self.path) {
            self.change_versions(VersionAction::Delete, &BTreeSet::from([self.current_version()]))
        } else {
            self.purge()
        }
    }

    /// A version changes as a whole, so this needs the privilege even on the keys that the actor cannot see.
    fn change_versions(&self, action: VersionAction, numbers: &BTreeSet<u32>) -> Decision {
        let (state, path) = (self.state, self.path);
        self.require_versioned()?;
        if !deletes_like_vault(state, path) {
            return Err(Rejection::Invalid(reason::versions_not_deletable()));
        }
        let history = history(state, path).unwrap_or_default();
        let existing = history.versions.iter().map(|version| version.number);
        let numbers: BTreeSet<u32> = existing.filter(|number| numbers.contains(number)).collect();
        if numbers.is_empty() {
            return Ok((Vec::new(), Outcome::Done));
        }
        for number in &numbers {
            let mut contained = keys_at(state, path, &history, *number);
            self.require(contained.all(|(_, id, _)| self.may_change_key(id)))?;
            self.require(
                self.place.allows_changing_deleted(self.actor, self.privilege)
                    || deleted_keys_at(state, path, &history, *number).is_empty()
                        && !has_trashed_value(state, path, *number),
            )?;
        }
        self.place.require_unmanaged()?;
        let event = KvEvent::VersionsChanged(path.clone(), action, numbers);
        Ok((vec![Event::Kv(event)], Outcome::Done))
    }

    fn purge(&self) -> Decision {
        let (state, path) = (self.state, self.path);
        let (mut events, mut deletions, mut is_complete) = (Vec::new(), Vec::new(), true);
        for (_, id) in variables(state, path) {
            let Some(secret) = state.secret(id) else { continue };
            if !is_visible(state, self.actor, id) {
                is_complete = false;
                continue;
            }
            self.require(self.may_change_key(id))?;
            let values = secret.versions.iter().filter(|(_, record)| record.is_stored());
            events.extend(
                values.map(|(version, _)| {
                    Event::Journal(JournalEvent::Destroyed(id.clone(), *version))
                }),
            );
            if is_declared(state, id) {
                deletions.extend(set_value(state, id, None, None));
            } else {
                deletions.push(Event::ResourceRemoved { resource: id.clone() });
            }
        }
        self.place.require_unmanaged()?;
        events.extend(deletions);
        events.extend(is_complete.then(|| Event::Kv(KvEvent::Purged(path.clone()))));
        Ok((events, Outcome::Done))
    }

    fn variable(&self, key: &str) -> Result<ResourceId, Rejection> {
        let id = self.path.variable(key).ok().filter(|_| is_valid_key(key));
        id.ok_or_else(|| Rejection::Invalid(reason::invalid_key(shown(key), KEY_BYTES_MAX)))
    }

    fn current_version(&self) -> u32 {
        history(self.state, self.path).map_or(0, |history| history.current_version())
    }

    fn require_versioned(&self) -> Result<(), Rejection> {
        is_versioned(self.state, self.path).then_some(()).ok_or_else(|| self.not_found())
    }

    fn not_found(&self) -> Rejection {
        Rejection::NotFound { resource: self.path.0.clone() }
    }

    fn may_change_key(&self, id: &ResourceId) -> bool {
        self.place.allows(self.actor, self.privilege, id)
    }

    /// The rejection names only the path, because the key may be invisible.
    fn require(&self, is_permitted: bool) -> Result<(), Rejection> {
        is_permitted.then_some(()).ok_or_else(|| Rejection::Forbidden {
            role: self.actor.role.clone(),
            privilege: "update".to_owned(),
            resource: self.path.0.clone(),
        })
    }
}
