//! Computes the delta, the trash and the summary of an entry from its effects.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::archive::{Archive, Decision, Write};
use super::deleters;
use super::delta::{Delta, Origin, RowChange, Scope, SecretChange, Source, Summary};
use super::paths::path_row;
use super::rows::{attached_row, attachment, policy_row, subject};
use crate::model::command::{Actor, Command, Envelope};
use crate::model::declare::rows::Journaled;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::{REVOCATION, SECRET_CHANGES};
use crate::model::journal::{JournalCommand, JournalEvent};
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::records::SecretVersion;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind, RoleId};
use crate::types::time::LogIndex;

/// Most bytes of values that one entry may move to the trash. They pass through memory on every member.
pub const TRASH_BYTES_MAX: usize = 128 << 20;

/// Tells a dry run whether the log would refuse to delete these resources.
///
/// # Errors
/// The outer error is that of the archive, and the inner one the rejection.
pub fn check_trash_size<'a, A: Archive>(
    state: &State,
    archive: &A,
    deleted: impl Iterator<Item = &'a ResourceId>,
) -> Decision<(), A> {
    let mut bytes = 0;
    for id in deleted.filter(|_| state.retention().is_some_and(|row| row.undo_days > 0)) {
        for version in state.secret(id).iter().flat_map(|secret| secret.versions.keys()) {
            bytes += archive.value(id, *version)?.map_or(0, |sealed| sealed.0.len());
            if bytes > TRASH_BYTES_MAX {
                return Ok(Err(trash_too_large()));
            }
        }
    }
    Ok(Ok(()))
}

fn trash_too_large() -> Rejection {
    Rejection::Invalid(reason::trash_too_large(TRASH_BYTES_MAX >> 20))
}

/// An entry that has been applied in memory.
pub(crate) struct Applied<'a> {
    pub(crate) before: &'a State,
    pub(crate) after: &'a State,
    pub(crate) events: &'a [Event],
    pub(crate) effects: &'a [Effect],
    pub(crate) index: LogIndex,
    pub(crate) envelope: &'a Envelope,
    pub(crate) origin: Origin,
}

impl Applied<'_> {
    pub(crate) fn record<A: Archive>(self, archive: &A) -> Decision<Vec<Write>, A> {
        let deleted = self.effects.iter().filter_map(|effect| match effect {
            Effect::Delete(key) => Some(key),
            Effect::Put(_) => None,
        });
        let deleted: BTreeSet<&RowKey> = deleted.collect();
        let is_of_secrets = match (&self.origin, self.envelope.unwrapped().1) {
            (Origin::System, _) => false,
            (
                _,
                Command::WriteFolder(..)
                | Command::Journal(JournalCommand::Move(_) | JournalCommand::UndoMove(..)),
            ) => true,
            (Origin::Undo(entry), _) => {
                archive.summary(*entry)?.is_some_and(|undone| undone.folders().next().is_some())
            }
            (Origin::Api | Origin::Load(_), _) => false,
        };
        let has_secrets = is_of_secrets && self.after.feature_level() >= SECRET_CHANGES;
        let delta =
            self.delta(&deleted, if has_secrets { self.secrets() } else { BTreeMap::new() });
        let Some(mut summary) = self.summary(&delta) else { return Ok(Ok(Vec::new())) };
        if is_of_secrets {
            self.add_deleters(&mut summary, &delta);
        }
        let (mut writes, mut bytes, mut secrets) = (Vec::new(), 0, BTreeSet::new());
        let has_trash = summary.is_reversible && delta.moves().next().is_none();
        for key in deleted.iter().filter(|key| has_trash && !is_changed(&delta.secrets, key)) {
            let row = if let RowKey::SecretValue(id, version) = key {
                // The entry can drop the last version of a KV path that contains a value.
                let record = self.after.secret(id).and_then(|one| one.versions.get(version));
                if record.is_some_and(SecretVersion::is_destroyed)
                    && !deleted.contains(&RowKey::SecretVersion(id.clone(), *version))
                {
                    continue;
                }
                let Some(sealed) = archive.value(id, *version)? else { continue };
                bytes += sealed.0.len();
                secrets.insert(id);
                Some(Row::SecretValue(id.clone(), *version, sealed))
            } else if matches!(key, RowKey::PolicyVersion(id, _) if !deleted.contains(&RowKey::Resource(id.clone())))
            {
                None
            } else {
                attached_row(self.before, key).or_else(|| path_row(self.before, key))
            };
            if bytes > TRASH_BYTES_MAX {
                return Ok(Err(trash_too_large()));
            }
            writes.extend(row.map(|row| Write::Trash(self.index, Effect::put(row))));
        }
        summary.trashed_secrets = secrets.len();
        writes.extend([Write::Summary(Box::new(summary)), Write::Delta(self.index, delta)]);
        Ok(Ok(writes))
    }

    fn secrets(&self) -> BTreeMap<ResourceId, SecretChange> {
        let mut secrets = BTreeMap::new();
        for event in self.events {
            let (id, source) = if let Event::Journal(JournalEvent::Moved { from, to }) = event {
                (to, Source::Moved(from.clone()))
            } else if let Event::SecretVersionAdded { resource, .. } = event {
                let [old, new] = [self.before, self.after].map(|state| {
                    let (version, record) = state.secret(resource)?.versions.last_key_value()?;
                    record.has_value().then_some(*version)
                });
                if old.or(new).is_none() {
                    continue;
                }
                (resource, Source::Replaced(old))
            } else {
                continue;
            };
            let newest = self.after.secret(id).and_then(|secret| secret.versions.last_key_value());
            let newest = newest.map(|(version, record)| (*version, record.created_at));
            secrets.entry(id.clone()).or_insert(SecretChange { newest, source });
        }
        secrets
    }

    fn delta(
        &self,
        deleted: &BTreeSet<&RowKey>,
        secrets: BTreeMap<ResourceId, SecretChange>,
    ) -> Delta {
        // Each key has the position of its effect, so that the last write to a row sorts first.
        let positions = (0..self.effects.len()).map(|at| Reverse(Some(at)));
        let mut writes: Vec<_> = self.effects.iter().map(Effect::key).zip(positions).collect();
        let keys = || writes.iter().map(|(key, _)| key);
        let is_new = |key: &&RowKey| {
            attached_row(self.after, key).is_some()
                && (deleted.contains(key) || attached_row(self.before, key).is_none())
        };
        let attached = keys().filter(is_new).filter_map(attachment).collect();
        let mut context = self.context(keys().filter(|key| !is_changed(&secrets, key)));
        context.extend(self.permits_after_move(&secrets));
        writes.extend(context.iter().map(|key| (key.clone(), Reverse(None))));
        writes.sort_unstable();
        writes.dedup_by(|(one, _), (other, _)| one == other);
        let changes = writes.into_iter().filter_map(|(key, Reverse(position))| {
            let row_in = |state| policy_row(state, &key).map(Arc::new);
            let before = row_in(self.before);
            // A lookup in the state costs several cache misses.
            let after = match position.map(|at| &self.effects[at]) {
                Some(Effect::Put(row)) if key.journaled() == Journaled::Policy => {
                    Some(Arc::clone(row))
                }
                _ => row_in(self.after),
            };
            debug_assert_eq!(after, row_in(self.after));
            let is_context =
                || before.is_some() && (deleted.contains(&key) || context.contains(&key));
            (before != after || is_context()).then_some(RowChange { key, before, after })
        });
        Delta { changes: changes.collect(), attached, secrets }
    }

    /// An undo can move the values of a variable that stays. To move them back, the next undo must know who had
    /// access to them.
    fn context<'k>(&self, keys: impl Iterator<Item = &'k RowKey>) -> BTreeSet<RowKey> {
        let mut context = BTreeSet::new();
        for key in keys.filter(|_| matches!(self.origin, Origin::Undo(_))) {
            if let RowKey::SecretVersion(id, _) = key
                && context.insert(RowKey::Resource(id.clone()))
            {
                context.extend(
                    self.before.permissions(id).into_iter().map(|(key, _)| RowKey::Permission(key)),
                );
            }
        }
        context
    }

    /// If one of these is revoked, an undo must not give its role the same access under the old ID.
    fn permits_after_move(&self, secrets: &BTreeMap<ResourceId, SecretChange>) -> Vec<RowKey> {
        let moved = secrets.iter().filter(|(_, change)| matches!(change.source, Source::Moved(_)));
        let resources: BTreeSet<_> =
            moved.flat_map(|(id, _)| self.after.folders_over(id).chain([id])).collect();
        let permits = resources.into_iter().flat_map(|id| self.after.permissions(id));
        permits.map(|(key, _)| RowKey::Permission(key)).collect()
    }

    /// A role that gets its permit later must not be able to bring back what was deleted before.
    fn add_deleters(&self, summary: &mut Summary, delta: &Delta) {
        let rows = delta.changes.iter().flat_map(RowChange::rows);
        summary.policies.extend(rows.flat_map(|row| deleters::of_row(delta, row)));
        let written = delta.secrets.keys().flat_map(|id| deleters::of_variable(self.after, id));
        summary.policies.extend(written);
        let mut named = summary.policies.clone();
        named.extend(summary.folders().flat_map(|folder| deleters::of_folder(self.after, folder)));
        summary.scope = Scope::of(self.after, &named, None);
    }

    /// The policy that was loaded, or the one that owned a deleted branch.
    fn branch(&self) -> Option<&ResourceId> {
        if let Origin::Load(policy) = &self.origin {
            return Some(policy);
        }
        let Command::ChangeAccount { required_privileges, .. } = self.envelope.unwrapped().1 else {
            return None;
        };
        let deleted = &required_privileges.first()?.resource;
        let owner = &self
            .before
            .resource(deleted)
            .filter(|_| self.after.resource(deleted).is_none())?
            .owner;
        (owner.kind() == ResourceKind::Policy).then_some(owner)
    }

    /// `None` if the delta is empty.
    fn summary(&self, delta: &Delta) -> Option<Summary> {
        let rows = || delta.changes.iter().flat_map(RowChange::rows);
        let actor = match &self.envelope.actor {
            Actor::Role(role) => Some(role),
            Actor::Node => None,
        };
        let first = rows().find_map(subject).or_else(|| delta.secrets.keys().next())?;
        let target = match &self.origin {
            Origin::Load(policy) => policy,
            Origin::Api | Origin::Undo(_) | Origin::System => {
                let is_changed = |actor: &&RoleId| {
                    rows().filter_map(subject).any(|id| id.account() == actor.account())
                };
                actor.filter(is_changed).unwrap_or(first)
            }
        };
        let count = |sides: (bool, bool)| {
            let significant = delta.changes.iter().filter(|change| change.is_significant());
            significant
                .filter(|change| (change.before.is_some(), change.after.is_some()) == sides)
                .count()
        };
        let replaced = delta.secrets.iter().filter(|(id, change)| {
            matches!(change.source, Source::Replaced(_)) && !delta.has_created(id)
        });
        let (policies, scope) = if self.after.feature_level() >= REVOCATION {
            let policies = delta.governors(self.after);
            let scope = Scope::of(self.after, &policies, self.branch());
            (policies, scope)
        } else {
            (delta.governing_policies(self.after, self.envelope.at), Scope::default())
        };
        Some(Summary {
            index: self.index,
            at: self.envelope.at,
            actor: actor.cloned(),
            request_id: self.envelope.request_id.0,
            origin: self.origin.clone(),
            account: target.account().clone(),
            policies,
            added: count((false, true)),
            changed: count((true, true)) + replaced.count(),
            removed: count((true, false)),
            trashed_secrets: 0,
            is_reversible: self.origin != Origin::System && self.after.retention()?.undo_days > 0,
            undone_by: None,
            scope,
            decided_at: None,
        })
    }
}

/// Whether a row is a version of one of these secrets. If it is deleted, a newer version has evicted it.
fn is_changed(secrets: &BTreeMap<ResourceId, SecretChange>, key: &RowKey) -> bool {
    matches!(key, RowKey::SecretVersion(id, _) | RowKey::SecretValue(id, _) if secrets.contains_key(id))
}
