//! Decides the commands that change a path.

use std::collections::BTreeMap;

use super::paths::{KEYS_MAX, is_versioned, keys, variables};
use super::place::{KEY_BYTES_MAX, Place, is_valid_key, may_write, set_value, shown};
use super::versions::history;
use crate::event::Event;
use crate::id::ResourceId;
use crate::journal_types::JournalEvent;
use crate::kv_types::{KvCommand, KvEvent, KvPath};
use crate::outcome::reason;
use crate::outcome::{Outcome, Rejection};
use crate::rbac::{Subject, is_allowed, is_visible};
use crate::records::{NewValue, Version};
use crate::state::State;

/// Maximum size of the names and values of a path's custom metadata.
pub const METADATA_BYTES_MAX: usize = 40 << 10;

type Decision = Result<(Vec<Event>, Outcome), Rejection>;

pub(crate) fn decide(state: &State, actor: Subject<'_>, command: &KvCommand) -> Decision {
    let (KvCommand::Write { path, .. } | KvCommand::SetMetadata(path, _) | KvCommand::Purge(path)) =
        command;
    let place = Place::of(state, path);
    if !place.is_mounted {
        return Err(Rejection::NotFound { resource: path.0.clone() });
    }
    let writer = Writer { state, actor, path, may_add: place.allows_adding(actor), place };
    // Even a command that names no key changes the path, and reveals its version.
    writer.require(may_write(state, actor, path))?;
    match command {
        KvCommand::Write { values, replace, check_and_set, as_version, .. } => {
            writer.write(values, *replace, *check_and_set, *as_version)
        }
        KvCommand::SetMetadata(_, metadata) => writer.set_metadata(metadata),
        KvCommand::Purge(_) => writer.purge(),
    }
}

struct Writer<'a> {
    state: &'a State,
    actor: Subject<'a>,
    path: &'a KvPath,
    may_add: bool,
    place: Place<'a>,
}

impl Writer<'_> {
    fn write(
        &self,
        values: &BTreeMap<String, Option<NewValue>>,
        replace: bool,
        check_and_set: Option<u32>,
        as_version: Option<u32>,
    ) -> Decision {
        let (state, path) = (self.state, self.path);
        // `update` on its folder does not create a path, not even one without keys.
        self.require(
            self.may_add
                || variables(state, path).next().is_some()
                || state.kv_history(path).is_some(),
        )?;
        let present: BTreeMap<_, _> = keys(state, path).map(|(key, id, ..)| (key, id)).collect();
        let mut events = Vec::new();
        let (mut added, mut removed) = (0, 0);
        for (key, id) in &present {
            if values.get(*key).map_or(replace, Option::is_none)
                && is_visible(state, self.actor, id)
            {
                self.require(self.may_update(id))?;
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
                self.require(self.may_update(&id))?;
            } else {
                self.require(self.may_add)?;
                events.extend(self.place.add_variable(self.actor, &id)?);
                changes_keys = true;
            }
            events.extend(set_value(state, &id, value.as_ref(), as_version));
        }
        self.place.check_change(changes_keys, added > 0)?;
        let current = history(state, path).map_or(0, |history| history.current_version());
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
        self.require(self.may_add)?;
        if !is_versioned(self.state, self.path) {
            return Err(Rejection::NotFound { resource: self.path.0.clone() });
        }
        let bytes: usize = metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes > METADATA_BYTES_MAX {
            return Err(Rejection::Invalid(reason::metadata_too_large(bytes, METADATA_BYTES_MAX)));
        }
        Ok((
            vec![Event::Kv(KvEvent::MetadataSet(self.path.clone(), metadata.clone()))],
            Outcome::Done,
        ))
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
            self.require(self.may_update(id))?;
            let values = secret.versions.iter().filter(|(_, record)| record.has_value());
            events.extend(
                values.map(|(version, _)| {
                    Event::Journal(JournalEvent::Destroyed(id.clone(), *version))
                }),
            );
            if state.resource(id).is_some_and(|variable| variable.policy.is_none()) {
                deletions.push(Event::ResourceRemoved { resource: id.clone() });
            } else {
                deletions.extend(set_value(state, id, None, None));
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

    fn may_update(&self, id: &ResourceId) -> bool {
        is_allowed(self.state, self.actor, "update", id)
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
