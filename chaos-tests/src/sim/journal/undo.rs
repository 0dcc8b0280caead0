//! The model of an undo by the account's administrator, as `node/docs/secrets/undo-reference.md` describes it.
//!
//! It merges whole states: those before and after the change, and the current one. The states in between show what has
//! been revoked since. It reads no delta, and shares no code with the journal.
#![expect(clippy::wildcard_enum_match_arm, reason = "the model ignores most kinds of rows")]

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::model::effect::{Row, RowKey};
use conclave_domain::model::records::{Credential, Resource, Role};
use conclave_domain::types::id::{Id, ResourceKind};
use conclave_domain::types::time::{LogIndex, Timestamp};

use super::rows::{Rows, declaring_policy, ids, references, undated};
use super::step::{Moment, Step};

/// The result of an undo without conflicts.
pub(super) struct Undone {
    pub(super) rows: Rows,
    pub(super) skipped: BTreeSet<Skip>,
}

/// Why a row is left as it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Skip {
    Removed,
    Missing,
    Replaced,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Revert,
    Keep,
    Skip(Skip),
}

/// Reverts one of the steps at the time `now`. The error describes a conflict.
pub(super) fn revert(
    steps: &BTreeMap<LogIndex, Step>,
    entry: LogIndex,
    current: &Moment,
    now: Timestamp,
) -> Result<Undone, String> {
    let (before, after) = (&*steps[&entry].before.rows, &*steps[&entry].after.rows);
    let mut merge =
        Merge { steps, entry, before, after, current: &current.rows, records: BTreeMap::new() };
    let keys = before.differing_keys(after);
    let variables: BTreeSet<_> = keys.iter().copied().filter_map(variable_of).collect();
    let records = keys.iter().copied().filter_map(|key| match key {
        RowKey::Resource(id) => Some(id),
        _ => None,
    });
    merge.decide_records(records.chain(variables.iter().copied()))?;
    let mut undone = Undone { rows: Rows::clone(&current.rows), skipped: BTreeSet::new() };
    for key in keys.iter().filter(|key| variable_of(key).is_none()) {
        match (merge.fate_of_row(key)?, before.get(key)) {
            (Fate::Revert, Some(old)) => undone.rows.insert(merge.restored(old, now)),
            (Fate::Revert, None) => undone.rows.remove(key),
            (Fate::Skip(reason), _) => undone.skipped.extend([reason]),
            (Fate::Keep, _) => {}
        }
    }
    for id in variables {
        let is_in_trash = current.trash.values().any(|(by, of)| *by == entry && of == id);
        merge.move_values(id, is_in_trash, &mut undone.rows)?;
    }
    undone.rows.check_references().map(|()| undone)
}

struct Merge<'a> {
    steps: &'a BTreeMap<LogIndex, Step>,
    entry: LogIndex,
    before: &'a Rows,
    after: &'a Rows,
    current: &'a Rows,
    /// The records that the entry has changed, or whose values it has moved.
    records: BTreeMap<&'a Id, Fate>,
}

impl<'a> Merge<'a> {
    fn decide_records(&mut self, ids: impl Iterator<Item = &'a Id>) -> Result<(), String> {
        for id in ids {
            self.records.insert(id, self.fate_of_record(id)?);
        }
        while let Some((id, reason)) = self.find_orphan() {
            self.records.insert(id, Fate::Skip(reason));
        }
        Ok(())
    }

    fn fate_of_record(&self, id: &Id) -> Result<Fate, String> {
        let key = RowKey::Resource(id.clone());
        let [old, new, now] = [self.before, self.after, self.current].map(|rows| rows.record(id));
        let is_as_before =
            self.before.get(&key).map(undated) == self.current.get(&key).map(undated);
        Ok(match (old, new, now) {
            _ if is_as_before || self.was_reverted(&key) => Fate::Keep,
            (.., None) if self.was_revoked(&key) => Fate::Skip(Skip::Removed),
            _ if now == new => Fate::Revert,
            (.., None) => Fate::Skip(Skip::Missing),
            (Some(old), _, Some(now)) if new.is_none_or(|new| new == old) => {
                if !may_have_values(old, now) {
                    return Err(format!("{id} has another owner"));
                }
                Fate::Keep
            }
            (_, Some(new), Some(now)) if new.created_at != now.created_at => {
                Fate::Skip(Skip::Replaced)
            }
            _ => return Err(format!("{id} has changed again")),
        })
    }

    /// A record that would return without its owner or policy. A policy that was declared again continues its branch.
    fn find_orphan(&self) -> Option<(&'a Id, Skip)> {
        self.records.iter().filter(|(_, fate)| **fate == Fate::Revert).find_map(|(id, _)| {
            let Resource { owner, policy, .. } = self.before.record(id)?;
            if policy.iter().chain([owner]).any(|id| self.is_missing(id)) {
                return Some((*id, Skip::Missing));
            }
            (owner.kind() != ResourceKind::Policy && self.is_replaced(owner))
                .then_some((*id, Skip::Replaced))
        })
    }

    fn fate_of_row(&self, key: &RowKey) -> Result<Fate, String> {
        let [old, new, now] = [self.before, self.after, self.current].map(|rows| rows.get(key));
        let Some((id, role)) = old.or(new).and_then(ids) else { return Ok(Fate::Keep) };
        let is_grant = match key {
            RowKey::Membership(key) => !key.ownership,
            _ => matches!(key, RowKey::Permission(_)),
        };
        let is_part_of_record = match key {
            RowKey::Annotation(..) => false,
            RowKey::Credential(_) => old.is_none() || new.is_none(),
            _ => !is_grant,
        };
        if let Some(fate) = self.records.get(id).filter(|_| is_part_of_record) {
            if *fate != Fate::Revert || matches!(key, RowKey::Role(_)) {
                return Ok(*fate);
            }
        } else if is_same_policy(now, old) || self.was_reverted(key) {
            return Ok(Fate::Keep);
        } else if now.is_none() && self.was_revoked(key) {
            return Ok(Fate::Skip(Skip::Removed));
        } else if old.into_iter().flat_map(references).any(|id| self.is_missing(id)) {
            return Ok(Fate::Skip(Skip::Missing));
        } else if role.into_iter().chain([id]).any(|id| self.is_replaced(id))
            || is_grant && now.is_some() && now.map(declaring_policy) != new.map(declaring_policy)
        {
            return Ok(Fate::Skip(Skip::Replaced));
        }
        if is_same_policy(now, new) || is_same_policy(now, old) {
            Ok(Fate::Revert)
        } else {
            Err(format!("{key:?} has changed again"))
        }
    }

    fn restored(&self, old: &Row, now: Timestamp) -> Row {
        match (old, self.current.get(&old.key())) {
            // A newer API key stays.
            (Row::Credential(role, old), Some(Row::Credential(_, present))) => {
                let restricted_to = old.restricted_to.clone();
                Row::Credential(role.clone(), Credential { restricted_to, ..present.clone() })
            }
            // A new incarnation, so that the tokens of the deleted one stay invalid.
            (Row::Role(id, role), _) if id.kind().has_credentials() => {
                let created_at = Timestamp(now.0 + i64::from(now == role.created_at));
                Row::Role(id.clone(), Role { created_at, ..role.clone() })
            }
            _ => old.clone(),
        }
    }

    /// Takes away the values that the entry has restored, and brings back those that it has deleted.
    fn move_values(&self, id: &Id, is_in_trash: bool, next: &mut Rows) -> Result<(), String> {
        if matches!(self.records.get(id), Some(Fate::Skip(_))) {
            return Ok(());
        }
        if !self.was_reverted(&RowKey::Resource(id.clone())) {
            next.remove_unchanged_values(id, self.after, self.current);
        }
        let records = self.before.record(id).zip(next.record(id));
        if is_in_trash && records.is_some_and(|(old, now)| may_have_values(old, now)) {
            next.restore_values(id, self.before)?;
        }
        Ok(())
    }

    fn is_missing(&self, id: &Id) -> bool {
        self.records.get(id) != Some(&Fate::Revert) && self.current.record(id).is_none()
    }

    /// Whether the name will no longer stand for the record that the entry referred to.
    fn is_replaced(&self, id: &Id) -> bool {
        let created_at = |rows: &Rows| rows.record(id).map(|record| record.created_at);
        self.records.get(id) != Some(&Fate::Revert)
            && created_at(self.current) != created_at(self.before).or(created_at(self.after))
    }

    fn later_steps(&self) -> impl Iterator<Item = (&LogIndex, &Step)> {
        self.steps.range(self.entry..).skip(1).filter(|(_, step)| step.changes_policy)
    }

    /// Whether an earlier undo of the entry has dealt with a row. One that moves values settles who has access to them.
    fn was_reverted(&self, key: &RowKey) -> bool {
        self.later_steps().filter(|(_, step)| step.undoes() == Some(self.entry)).any(|(_, step)| {
            let (before, after) = (&step.before.rows, &step.after.rows);
            let has_moved_values = |id| before.versions(id) != after.versions(id);
            before.get(key) != after.get(key)
                || match before.get(key) {
                    Some(Row::Resource(id, _)) => has_moved_values(id),
                    Some(Row::Permission(key, _)) => has_moved_values(&key.resource),
                    _ => false,
                }
        })
    }

    /// Whether a later change has removed a row, and no undo of that change has brought it back.
    fn was_revoked(&self, key: &RowKey) -> bool {
        let presence =
            |step: &Step| [&step.before, &step.after].map(|side| side.rows.get(key).is_some());
        let takes_back_later_change = |step: &Step| {
            step.undoes().is_some_and(|one| one > self.entry && self.steps[&one].undoes().is_none())
        };
        let is_restored = |removal: LogIndex| {
            self.later_steps()
                .any(|(_, step)| step.undoes() == Some(removal) && presence(step) == [false, true])
        };
        self.later_steps().any(|(index, step)| {
            presence(step) == [true, false]
                && !takes_back_later_change(step)
                && !is_restored(*index)
        })
    }
}

fn variable_of(key: &RowKey) -> Option<&Id> {
    if let RowKey::SecretVersion(id, _) = key { Some(id) } else { None }
}

/// A record that was declared again gets the old values only if it belongs to the old owner or to its policy.
fn may_have_values(old: &Resource, now: &Resource) -> bool {
    now.owner == old.owner || now.policy.as_ref() == Some(&now.owner)
}

/// An API key is not part of the policy.
fn is_same_policy(one: Option<&Row>, other: Option<&Row>) -> bool {
    match (one, other) {
        (Some(Row::Credential(_, one)), Some(Row::Credential(_, other))) => {
            one.restricted_to == other.restricted_to
        }
        _ => one == other,
    }
}
