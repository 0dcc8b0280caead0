//! Decides the commands that change a path.

use std::collections::BTreeMap;

use super::paths::{
    KEYS_MAX, WRITERS, group, is_versioned, keys, may_add_keys, may_write, mount, owning_policy,
    variables,
};
use super::versions::history;
use crate::event::Event;
use crate::id::ResourceId;
use crate::issuer::DYNAMIC_PREFIX;
use crate::journal_types::JournalEvent;
use crate::kv_types::{KvCommand, KvEvent, KvPath};
use crate::outcome::reason;
use crate::outcome::{Outcome, Rejection};
use crate::rbac::{Subject, is_allowed, is_visible};
use crate::records::{Fingerprint, NewValue, PermissionKey, Version};
use crate::state::{CERTIFICATE_ANNOTATION, ROTATOR_ANNOTATION, State};

/// Maximum length of a key that a write adds.
pub const KEY_BYTES_MAX: usize = 512;
/// Maximum size of the names and values of a path's custom metadata.
pub const METADATA_BYTES_MAX: usize = 40 << 10;
/// The groups of the owning policy that are granted privileges on a new key.
pub const GROUP_PRIVILEGES: [(&str, &[&str]); 2] =
    [("readers", &["read", "execute"]), (WRITERS, &["read", "execute", "update"])];

type Decision = Result<(Vec<Event>, Outcome), Rejection>;

pub(crate) fn decide(state: &State, actor: Subject<'_>, command: &KvCommand) -> Decision {
    let (KvCommand::Write { path, .. } | KvCommand::SetMetadata(path, _) | KvCommand::Purge(path)) =
        command;
    let policy =
        mount(state, path.account(), path.as_str()).and_then(|_| owning_policy(state, path));
    let policy = policy.ok_or_else(|| Rejection::NotFound { resource: path.0.clone() })?;
    let writer = Writer { state, actor, path, policy, may_add: may_add_keys(state, actor, path) };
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
    policy: ResourceId,
    may_add: bool,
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
        let present: BTreeMap<_, _> = keys(state, path).map(|(key, id, ..)| (key, id)).collect();
        let mut events = Vec::new();
        let (mut added, mut removed) = (0, 0);
        for (key, id) in &present {
            if values.get(*key).map_or(replace, Option::is_none)
                && is_visible(state, self.actor, id)
            {
                self.require(self.may_update(id))?;
                events.extend(self.set_value(id, None, as_version));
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
                events.extend(self.add_variable(&id));
                changes_keys = true;
            }
            events.extend(self.set_value(&id, value.as_ref(), as_version));
        }
        if changes_keys || added > 0 && self.is_dynamic() {
            self.require_unmanaged()?;
        }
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
                deletions.extend(self.set_value(id, None, None));
            }
        }
        self.require_unmanaged()?;
        events.extend(deletions);
        events.extend(is_complete.then(|| Event::Kv(KvEvent::Purged(path.clone()))));
        Ok((events, Outcome::Done))
    }

    fn variable(&self, key: &str) -> Result<ResourceId, Rejection> {
        let is_valid =
            !matches!(key, "" | "." | "..") && !key.contains('/') && key.len() <= KEY_BYTES_MAX;
        self.path.variable(key).ok().filter(|_| is_valid).ok_or_else(|| {
            let shown: String = key.chars().take(64).flat_map(char::escape_default).collect();
            Rejection::Invalid(reason::invalid_key(shown, KEY_BYTES_MAX))
        })
    }

    fn add_variable(&self, id: &ResourceId) -> Vec<Event> {
        let mut events = vec![Event::ResourceAdded {
            resource: id.clone(),
            owner: self.policy.clone(),
            policy: None,
        }];
        for (name, privileges) in GROUP_PRIVILEGES {
            let Some(role) = group(self.state, &self.policy, name) else { continue };
            events.extend(privileges.iter().map(|&privilege| Event::PermissionAdded {
                key: PermissionKey {
                    resource: id.clone(),
                    role: role.clone(),
                    privilege: privilege.to_owned(),
                },
                policy: None,
            }));
        }
        events
    }

    /// `None` if the variable does not change.
    fn set_value(
        &self,
        id: &ResourceId,
        value: Option<&NewValue>,
        as_version: Option<u32>,
    ) -> Option<Event> {
        let fingerprint = value.map_or(Fingerprint::REMOVED, |value| value.fingerprint);
        let (next, is_unchanged) = self.state.next_secret_version(id, fingerprint);
        let version = as_version.map_or(next, |number| next.max(Version(number)));
        let value = value.map(|value| value.sealed.clone());
        (!is_unchanged || version > next).then(|| Event::SecretVersionAdded {
            resource: id.clone(),
            version,
            fingerprint,
            value,
        })
    }

    fn is_dynamic(&self) -> bool {
        [self.path.as_str(), "/"].concat().starts_with(DYNAMIC_PREFIX)
    }

    /// In some paths the server gives keys a meaning: a new `ca-cert`, for example, would redirect a rotation.
    fn require_unmanaged(&self) -> Result<(), Rejection> {
        let (state, path) = (self.state, self.path.as_str());
        let reason = if self.is_dynamic() {
            reason::path_is_dynamic()
        } else if self.policy.identifier() == path
            && state.annotation(&self.policy, CERTIFICATE_ANNOTATION).is_some()
        {
            reason::path_is_certificate()
        } else if variables(state, self.path)
            .any(|(_, id)| state.annotation(id, ROTATOR_ANNOTATION).is_some())
        {
            reason::path_is_rotated()
        } else {
            return Ok(());
        };
        Err(Rejection::Invalid(reason))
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
