//! The states of the model, and the commands that lead from one to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use conclave_domain::model::command::Command;
use conclave_domain::model::effect::Row;
use conclave_domain::model::event::Event;
use conclave_domain::model::journal::JournalCommand;
use conclave_domain::types::id::ResourceId;
use conclave_domain::types::time::LogIndex;

use super::rows::{Difference, Rows, Value};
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

impl Moment {
    pub(super) fn discard(&mut self, command: &JournalCommand, findings: &Findings) {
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
            JournalCommand::Undo(_)
            | JournalCommand::Reseal(_)
            | JournalCommand::Move(_)
            | JournalCommand::UndoMove(..) => {}
        }
    }
}

/// An accepted command.
pub(super) struct Step {
    pub(super) command: Command,
    /// Empty for the commands of the journal.
    pub(super) events: Vec<Event>,
    pub(super) before: Rc<Moment>,
    pub(super) after: Rc<Moment>,
    pub(super) changes_policy: bool,
}

impl Step {
    pub(super) fn undoes(&self) -> Option<LogIndex> {
        let Command::Journal(JournalCommand::Undo(entry)) = self.command else { return None };
        Some(entry)
    }

    pub(super) fn differences(&self) -> Vec<Difference<'_>> {
        if self.changes_policy {
            self.before.rows.differences(&self.after.rows)
        } else {
            Vec::new()
        }
    }
}
