//! The reference model, which keeps the whole state of the account after every command.
//!
//! From the cluster it learns only the order of the commands and whether each was accepted. Ordinary commands run
//! through `evolve`; nothing here uses the journal, the history or the storage.
#![expect(clippy::wildcard_enum_match_arm, reason = "most commands need no special treatment")]

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use conclave_domain::command::{Command, Envelope};
use conclave_domain::effect::{Effect, Row, RowKey};
use conclave_domain::event::Event;
use conclave_domain::evolve;
use conclave_domain::id::{AccountName, ResourceId};
use conclave_domain::journal_types::JournalCommand;
use conclave_domain::outcome::{self, Rejection};
use conclave_domain::state::State;
use conclave_domain::time::LogIndex;
use conclave_storage::View;

use super::invariants::UNDO;
use super::merge;
use super::rows::{Difference, Rows, Value, ids};
use crate::sim::findings::Findings;

/// The account after a log entry.
#[derive(Clone, Default)]
pub(super) struct Moment {
    /// Includes the destroyed values.
    pub(super) rows: Rc<Rows>,
    /// The entry that deleted each value, and its variable.
    pub(super) trash: BTreeMap<Value, (LogIndex, ResourceId)>,
    pub(super) destroyed: BTreeSet<Value>,
    pub(super) history_after: LogIndex,
    pub(super) deltas_after: LogIndex,
    pub(super) trash_after: LogIndex,
}

/// An accepted command.
pub(super) struct Step {
    pub(super) command: Command,
    /// Empty for the commands of the journal.
    pub(super) events: Vec<Event>,
    pub(super) before: Rc<Moment>,
    pub(super) after: Rc<Moment>,
    pub(super) changes_policy: bool,
    pub(super) is_undone: bool,
}

impl Step {
    pub(super) fn differences(&self) -> Vec<Difference<'_>> {
        if self.changes_policy {
            self.before.rows.differences(&self.after.rows)
        } else {
            Vec::new()
        }
    }
}

pub(super) struct Model {
    pub(super) steps: BTreeMap<LogIndex, Step>,
    /// The commands that have been proposed but not yet found in the log.
    pub(super) pending: Vec<Envelope>,
    initial: Rc<Moment>,
    /// The rows that `evolve` needs in addition to those of the model.
    context: Vec<Row>,
    applied: LogIndex,
}

impl Model {
    /// Starts at the entry that enabled the journal.
    pub(super) fn new(state: &State, account: &AccountName, start: LogIndex) -> Self {
        let mut context = state.rows();
        context.retain(|row| matches!(row, Row::Account(..) | Row::Level(_)));
        let initial = Rc::new(Moment {
            rows: Rc::new(account_rows(state, account)),
            history_after: start,
            deltas_after: start,
            trash_after: start,
            ..Moment::default()
        });
        Self { steps: BTreeMap::new(), pending: Vec::new(), initial, context, applied: start }
    }

    pub(super) fn at(&self, index: LogIndex) -> &Rc<Moment> {
        self.steps.range(..=index).next_back().map_or(&self.initial, |(_, step)| &step.after)
    }

    pub(super) fn newest(&self) -> &Moment {
        self.at(self.applied)
    }

    /// The entries that changed the policy, oldest first.
    pub(super) fn policy_changes(&self) -> Vec<LogIndex> {
        self.steps.iter().filter(|(_, step)| step.changes_policy).map(|(index, _)| *index).collect()
    }

    /// Executes the commands that a member has applied. Its stored replies also reveal those whose client timed out.
    pub(super) fn catch_up(&mut self, view: &View<'_>, findings: &Findings) {
        if view.applied <= self.applied {
            return;
        }
        self.applied = view.applied;
        let mut committed = BTreeMap::new();
        for envelope in std::mem::take(&mut self.pending) {
            match view.state.stored_reply(&envelope.request_id) {
                Some(stored) => drop(committed.insert(stored.index, (envelope, &stored.reply))),
                None => self.pending.push(envelope),
            }
        }
        for (index, (envelope, reply)) in committed {
            let checked = match outcome::codec::decode(reply) {
                Ok(Ok(_)) => self.accept(index, envelope, findings),
                Ok(Err(rejection)) => self.check_rejection(&envelope.body, &rejection, findings),
                Err(error) => Err(error.to_string()),
            };
            if let Err(detail) = checked {
                findings.report(UNDO, format!("entry {}: {detail}", index.0));
            }
        }
    }

    fn check_rejection(
        &self,
        command: &Command,
        rejection: &Rejection,
        findings: &Findings,
    ) -> Result<(), String> {
        let Command::Journal(JournalCommand::Undo(entry)) = command else { return Ok(()) };
        findings.count("E3 undos rejected for a conflict", *rejection == Rejection::UndoConflict);
        findings.count("E3 undos rejected after expiry", *rejection == Rejection::UndoExpired);
        if self.undoable(*entry).is_some_and(|step| step.after.rows == self.newest().rows) {
            return Err(format!(
                "nothing has changed since entry {}, but its undo failed: {rejection}",
                entry.0
            ));
        }
        Ok(())
    }

    fn undoable(&self, entry: LogIndex) -> Option<&Step> {
        self.steps.get(&entry).filter(|step| !step.is_undone && entry > self.newest().trash_after)
    }

    fn accept(
        &mut self,
        index: LogIndex,
        mut envelope: Envelope,
        findings: &Findings,
    ) -> Result<(), String> {
        let before = Rc::clone(self.at(index));
        let (mut next, mut events) = (Moment::clone(&before), Vec::new());
        match &envelope.body {
            Command::Journal(JournalCommand::Undo(entry)) => {
                next.rows = self.undo(*entry, findings)?;
            }
            Command::Journal(command) => next.discard(command, findings),
            Command::ForgetHistory { before } => {
                next.history_after = next.history_after.max(LogIndex(before - 1));
            }
            _ => events = self.evolve(index, &mut envelope, Rc::make_mut(&mut next.rows))?,
        }
        let command = envelope.body;
        let changes_policy =
            !matches!(command, Command::SetSecret { .. } | Command::RotateApiKey { .. })
                && before.rows != next.rows;
        if changes_policy {
            next.trash.extend(before.rows.values().map(|(value, id)| (value, (index, id.clone()))));
            for (value, _) in next.rows.values() {
                next.trash.remove(&value);
            }
        }
        let after = Rc::new(next);
        self.steps.insert(
            index,
            Step { command, events, before, after, changes_policy, is_undone: false },
        );
        Ok(())
    }

    fn evolve(
        &self,
        index: LogIndex,
        envelope: &mut Envelope,
        rows: &mut Rows,
    ) -> Result<Vec<Event>, String> {
        let mut state = State::from_rows(self.context.iter().chain(rows.iter()).cloned().collect());
        // The model has no revisions.
        if let Command::LoadPolicy { policy, based_on, .. } = &mut envelope.body
            && let Some(account) = state.account(policy.account())
        {
            *based_on = account.revision;
        }
        let execution = evolve::execute(&mut state, index, envelope);
        execution
            .reply
            .map_err(|rejection| format!("the model rejects the command: {rejection}"))?;
        for effect in execution.effects {
            match effect {
                Effect::Put(row) => {
                    // The oldest version is overwritten without an effect of its own.
                    if let Row::SecretVersion(id, version, _) = row.as_ref()
                        && let Some(oldest) = version.evicted()
                    {
                        rows.remove(&RowKey::SecretVersion(id.clone(), oldest));
                    }
                    rows.insert(row.as_ref().clone());
                }
                Effect::Delete(key) => rows.remove(&key),
            }
        }
        Ok(execution.events)
    }

    fn undo(&mut self, entry: LogIndex, findings: &Findings) -> Result<Rc<Rows>, String> {
        let failure =
            |reason: &str| format!("the undo of entry {} was accepted, but {reason}", entry.0);
        let step =
            self.undoable(entry).ok_or_else(|| failure("it has expired or was already undone"))?;
        let current = self.newest();
        let rows = if current.rows == step.after.rows {
            findings.count("E3 undos to the exact earlier state", true);
            Rc::clone(&step.before.rows)
        } else {
            findings.count("E3 undos after later changes", true);
            let merged = merge::revert(&step.before.rows, &step.after.rows, &current.rows);
            Rc::new(merged.map_err(|conflict| failure(&conflict))?)
        };
        findings.count("E3 undos of an undo", matches!(step.command, Command::Journal(_)));
        for (value, id) in rows.values().filter(|(value, _)| current.trash.contains_key(value)) {
            findings.count("E3 versions restored", true);
            findings.count(
                "E3 versions restored to a redeclared variable",
                current.rows.resource(id).is_some(),
            );
            findings.count("E4 destroyed versions in an undo", current.destroyed.contains(&value));
        }
        self.steps.entry(entry).and_modify(|step| step.is_undone = true);
        Ok(rows)
    }
}

impl Moment {
    fn discard(&mut self, command: &JournalCommand, findings: &Findings) {
        match command {
            JournalCommand::Destroy(id, only) => {
                for row in self.rows.versions(id) {
                    if let Row::SecretVersion(_, number, version) = row
                        && only.is_none_or(|only| only == *number)
                    {
                        findings.count(
                            "E4 live values destroyed",
                            self.destroyed.insert(version.fingerprint.0),
                        );
                    }
                }
            }
            JournalCommand::DestroyDeleted(id, entries) => {
                for (value, (entry, variable)) in &self.trash {
                    if variable == id && entries.contains(entry) {
                        findings
                            .count("E4 deleted values destroyed", self.destroyed.insert(*value));
                    }
                }
            }
            JournalCommand::Expire { deltas_through, trash_through, .. } => {
                self.deltas_after = self.deltas_after.max(deltas_through.unwrap_or_default());
                self.trash_after =
                    self.trash_after.max(self.deltas_after).max(trash_through.unwrap_or_default());
                self.trash.retain(|_, (entry, _)| *entry > self.trash_after);
            }
            JournalCommand::Undo(_) | JournalCommand::Reseal(_) => {}
        }
    }
}

pub(super) fn account_rows(state: &State, account: &AccountName) -> Rows {
    let mut rows = Rows::default();
    for row in state.rows() {
        if ids(&row).is_some_and(|(id, _)| id.account() == account) {
            rows.insert(row);
        }
    }
    rows
}
