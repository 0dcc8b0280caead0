//! The reference model, which keeps the whole state of the account after every command.
//!
//! From the cluster it learns only the order of the commands and whether each was accepted. Ordinary commands run
//! in a state that has no journal, so nothing here depends on deltas, the trash, the history or the storage.
#![expect(clippy::wildcard_enum_match_arm, reason = "most commands need no special treatment")]

use std::collections::BTreeMap;
use std::rc::Rc;

use conclave_domain::apply;
use conclave_domain::model::command::{Command, Envelope};
use conclave_domain::model::effect::{Effect, Row, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::model::precondition::Precondition;
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::{LogIndex, Timestamp};
use conclave_storage::View;

use super::invariants::UNDO;
use super::legacy_undo;
use super::rows::{Rows, ids};
use super::step::{Moment, Step};
use super::undo::{self, Skip, Undone};
use crate::sim::findings::Findings;

pub(super) struct Model {
    pub(super) steps: BTreeMap<LogIndex, Step>,
    /// The commands that have been proposed but not yet found in the log.
    pub(super) pending: Vec<Envelope>,
    initial: Rc<Moment>,
    /// The rows that a command needs in addition to those of the model.
    context: Vec<Row>,
    level: u32,
    applied: LogIndex,
}

impl Model {
    /// Starts at an entry up to which the journal and the history have been deleted.
    pub(super) fn new(state: &State, account: &AccountName, start: LogIndex) -> Self {
        let mut context = state.rows();
        context.retain(|row| matches!(row, Row::Account(..)));
        let initial = Rc::new(Moment {
            rows: Rc::new(account_rows(state, account)),
            history_after: start,
            deltas_after: start,
            trash_after: start,
            ..Moment::default()
        });
        Self {
            steps: BTreeMap::new(),
            pending: Vec::new(),
            initial,
            context,
            level: state.feature_level(),
            applied: start,
        }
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
            let envelope = envelope.with_body(envelope.unwrapped().1.clone());
            let checked = match outcome::codec::decode(reply) {
                Ok(Ok(_)) => self.accept(view, index, envelope, findings),
                Ok(Err(rejection)) => self.check_rejection(&envelope, &rejection, findings),
                Err(error) => Err(error.to_string()),
            };
            if let Err(detail) = checked {
                findings.report(UNDO, format!("entry {}: {detail}", index.0));
            }
        }
    }

    fn check_rejection(
        &self,
        envelope: &Envelope,
        rejection: &Rejection,
        findings: &Findings,
    ) -> Result<(), String> {
        let Command::Journal(JournalCommand::Undo(entry)) = envelope.body else { return Ok(()) };
        findings.count("E3 undos rejected for a conflict", *rejection == Rejection::UndoConflict);
        findings.count("E3 undos rejected after expiry", *rejection == Rejection::UndoExpired);
        let current = &*self.newest().rows;
        // The model of the old rules does not know all of their conflicts.
        let is_predictable = self.level >= feature_level::REVOCATION
            || self.steps.get(&entry).is_some_and(|step| *step.after.rows == *current);
        if is_predictable
            && self.revert(entry, envelope.at, findings).is_ok_and(|rows| rows != *current)
        {
            return Err(format!(
                "the undo of entry {} has no conflict, but failed: {rejection}",
                entry.0
            ));
        }
        Ok(())
    }

    fn is_undone(&self, entry: LogIndex) -> bool {
        self.steps.range(entry..).any(|(_, step)| step.undoes() == Some(entry))
    }

    /// The error says why the undo must be rejected.
    fn revert(&self, entry: LogIndex, now: Timestamp, findings: &Findings) -> Result<Rows, String> {
        let current = self.newest();
        let step = self.steps.get(&entry).filter(|_| entry > current.trash_after);
        let step = step.ok_or("it has expired")?;
        if self.level >= feature_level::REVOCATION {
            let Undone { rows, skipped } = undo::revert(&self.steps, entry, current, now)?;
            findings.count("E3 undos that skip a revoked row", skipped.contains(&Skip::Removed));
            findings.count("E3 undos that skip a replaced row", skipped.contains(&Skip::Replaced));
            return Ok(rows);
        }
        if self.is_undone(entry) {
            return Err("it was already undone".to_owned());
        }
        legacy_undo::revert(&step.before.rows, &step.after.rows, &current.rows)
    }

    fn accept(
        &mut self,
        view: &View<'_>,
        index: LogIndex,
        mut envelope: Envelope,
        findings: &Findings,
    ) -> Result<(), String> {
        let before = Rc::clone(self.at(index));
        let (mut next, mut events) = (Moment::clone(&before), Vec::new());
        match &envelope.body {
            Command::Journal(JournalCommand::Undo(entry)) => {
                next.rows = self.undo(*entry, envelope.at, findings)?;
            }
            Command::RaiseLevel { level } => {
                self.level = *level;
                return Ok(());
            }
            Command::Journal(command) => next.discard(command, findings),
            Command::ForgetHistory { before } => {
                next.history_after = next.history_after.max(LogIndex(before - 1));
            }
            _ => events = self.execute(view, index, &mut envelope, Rc::make_mut(&mut next.rows))?,
        }
        let command = envelope.body;
        if let Command::SetSecret { resource, .. } = &command {
            let is_full =
                before.rows.versions(resource).len() == next.rows.versions(resource).len();
            findings.count("E3 oldest versions dropped", is_full);
        }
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
        self.steps.insert(index, Step { command, events, before, after, changes_policy });
        Ok(())
    }

    fn execute(
        &self,
        view: &View<'_>,
        index: LogIndex,
        envelope: &mut Envelope,
        rows: &mut Rows,
    ) -> Result<Vec<Event>, String> {
        let all = self.context.iter().chain(rows.iter()).cloned().chain([Row::Level(self.level)]);
        let mut state = State::from_rows(all.collect());
        // The model has no revisions and no journal. It keeps the reads, which determine what a replacement removes.
        if let Command::LoadPolicy { policy, based_on, .. } = &mut envelope.body
            && let Some(account) = state.account(policy.account())
        {
            match based_on {
                Precondition::Reads(reads) => reads.since = None,
                Precondition::Revision(revision) => *revision = account.revision,
            }
        }
        // Without a row for the retention, the archive is never read.
        let (execution, _) = apply::apply(&mut state, &view.journal(), index, envelope)
            .map_err(|error| error.to_string())?;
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

    fn undo(
        &self,
        entry: LogIndex,
        now: Timestamp,
        findings: &Findings,
    ) -> Result<Rc<Rows>, String> {
        let rows = self.revert(entry, now, findings).map_err(|reason| {
            format!("the undo of entry {} was accepted, but {reason}", entry.0)
        })?;
        let (step, current) = (&self.steps[&entry], self.newest());
        findings.count("E3 undos to the exact earlier state", rows == *step.before.rows);
        findings.count("E3 undos after later changes", current.rows != step.after.rows);
        findings.count("E3 undos of an undo", matches!(step.command, Command::Journal(_)));
        for (value, id) in rows.values().filter(|(value, _)| current.trash.contains_key(value)) {
            findings.count("E3 versions restored", true);
            findings.count(
                "E3 versions restored to a redeclared variable",
                current.rows.resource(id).is_some(),
            );
            findings.count("E4 destroyed versions in an undo", current.destroyed.contains(&value));
        }
        Ok(Rc::new(rows))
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
