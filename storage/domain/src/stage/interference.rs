//! Tells whether other writes make a prepared change useless.

use std::collections::HashSet;

use super::size::refuse_if_grown;
use crate::apply::apply;
use crate::journal::Archive;
use crate::model::command::{Command, Envelope};
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::Account;
use crate::state::{ReadSet, State};
use crate::types::id::RoleId;
use crate::types::time::LogIndex;

/// What a command does that conflicts with a prepared change, from the least urgent to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Interference {
    /// It only adds rows or sets values.
    Addition,
    /// It changes or removes rows, and so it may revoke access.
    Modification,
}

/// The rows on which a prepared change depends.
#[derive(Debug)]
pub struct Extent {
    /// What it has read or written.
    reads: ReadSet,
    deleted_roles: HashSet<RoleId>,
}

impl Extent {
    pub(super) fn new(mut reads: ReadSet, effects: &[Effect]) -> Self {
        let mut deleted_roles = HashSet::new();
        for effect in effects {
            reads.add_key(effect.key());
            if let Effect::Delete(RowKey::Role(role)) = effect {
                deleted_roles.insert(role.clone());
            }
        }
        Self { reads, deleted_roles }
    }

    /// Executes a command on a copy of the state; `None` if the change is expected to follow it.
    ///
    /// # Errors
    /// When the archive cannot be read.
    pub fn interference<A: Archive>(
        &self,
        state: &State,
        archive: &A,
        index: LogIndex,
        envelope: &Envelope,
    ) -> Result<Option<Interference>, A::Error> {
        if matches!(
            envelope.unwrapped().1,
            Command::Stage(_) | Command::ChainAudit { .. } | Command::ChainEdgeAudit { .. }
        ) || refuse_if_grown(state, envelope).is_some()
        {
            return Ok(None);
        }
        let (execution, writes) = apply(&mut state.clone(), archive, index, envelope)?;
        let effects = &execution.effects;
        Ok(if !writes.iter().all(|write| write.is_own(index)) {
            Some(Interference::Modification)
        } else if !effects.iter().any(|effect| self.conflicts_with(state, effect))
            && !self.grows_by(state, effects)
        {
            None
        } else if effects.iter().all(|effect| is_addition(state, effect)) {
            Some(Interference::Addition)
        } else {
            Some(Interference::Modification)
        })
    }

    /// Whether a write to `state` can change the result of the change.
    pub(super) fn conflicts_with(&self, state: &State, effect: &Effect) -> bool {
        match (effect.key(), new_row(effect)) {
            // The commit stores the reply, and computes the revisions.
            (RowKey::StoredReply(..), _) => false,
            (_, Some(Row::Account(name, new))) => {
                self.reads.has_revision(name) || !is_same_account(state.account(name), new)
            }
            (key, new) => {
                new.map_or_else(|| self.reads.contains_key(&key), |row| self.reads.contains(row))
                    || state.row(&key).is_some_and(|old| self.reads.contains(&old))
            }
        }
    }

    /// Whether writes add to what the change deletes, even through a role that is newer than its reads.
    fn grows_by(&self, state: &State, effects: &[Effect]) -> bool {
        let mut pending = Vec::new();
        for row in effects.iter().filter_map(new_row) {
            if let Row::Resource(_, record) = row {
                pending.push(record);
            }
        }
        let mut seen = HashSet::new();
        while let Some(record) = pending.pop() {
            for role in
                record.policy.iter().chain([&record.owner]).filter(|role| seen.insert(*role))
            {
                if self.deleted_roles.contains(role) {
                    return true;
                }
                pending.extend(state.resource(role));
            }
        }
        false
    }
}

fn new_row(effect: &Effect) -> Option<&Row> {
    if let Effect::Put(row) = effect { Some(row) } else { None }
}

fn is_same_account(old: Option<&Account>, new: &Account) -> bool {
    old.is_some_and(|old| Account { revision: new.revision, ..old.clone() } == *new)
}

fn is_addition(state: &State, effect: &Effect) -> bool {
    match (effect.key(), new_row(effect)) {
        (_, Some(Row::Account(name, new))) => is_same_account(state.account(name), new),
        // Additions also advance counters, and evict old versions.
        (
            RowKey::StoredReply(..)
            | RowKey::AuditHead
            | RowKey::AuditSource(_)
            | RowKey::KvHistory(_)
            | RowKey::KvLifecycle(_),
            _,
        )
        | (RowKey::PolicyVersion(..) | RowKey::SecretVersion(..) | RowKey::SecretValue(..), None) => {
            true
        }
        (RowKey::LoginRevocation(_), _) | (_, None) => false,
        (key, Some(_)) => state.row(&key).is_none(),
    }
}
