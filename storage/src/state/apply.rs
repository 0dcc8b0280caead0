//! Executes committed commands: effects go to memory and, with their history, into a batch for the database.

use std::ops::ControlFlow;

use bytes::Bytes;
use conclave_domain::apply::{Execution, apply};
use conclave_domain::journal::Write;
use conclave_domain::model::command::{self, Command, Envelope};
use conclave_domain::model::effect::{Effect, RowKey};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level;
use conclave_domain::model::kv::KvCommand;
use conclave_domain::model::outcome::{self, Rejection};
use conclave_domain::stage;
use conclave_domain::state::State;
use conclave_domain::types::codec::DecodeError;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::LogIndex;

use super::history::encode_history;
use super::journal::Journal;
use crate::engine::Batch;
use crate::error::StorageError;
use crate::failpoint::{FailPoints, SeededBug};
use crate::keys::journal::{entry_key, put_write};
use crate::keys::{self, Table};

/// A committed entry to be applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Its log index.
    pub index: u64,
    /// Raft's log id, opaque here.
    pub log_id: Bytes,
    /// Its content.
    pub kind: EntryKind,
}

/// The content of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryKind {
    /// An encoded [`Envelope`].
    Command(Bytes),
    /// Raft's membership as of this entry, opaque here.
    Membership(Bytes),
    /// Nothing; a new leader's first entry.
    Blank,
}

/// Decodes the command of an entry; `None` for other entries.
pub(super) fn decode_command(entry: &CommittedEntry) -> Result<Option<Envelope>, DecodeError> {
    let EntryKind::Command(bytes) = &entry.kind else { return Ok(None) };
    command::codec::decode(bytes).map(Some)
}

/// Whether a command is one of the frequent ones, whose work is bounded by their size.
pub(super) fn is_quick(command: &Command) -> bool {
    if let Command::AsMember { command, .. } = command {
        return is_quick(command);
    }
    matches!(
        command,
        Command::SetSecret { .. } | Command::ChainAudit { .. } | Command::ChainEdgeAudit { .. }
    )
}

/// Whether a command may change more than values, the keys of a KV path or the audit chain.
pub(super) fn is_structural(command: &Command) -> bool {
    !matches!(
        command,
        Command::SetSecret { .. }
            | Command::Kv(KvCommand::Write { .. })
            | Command::ChainAudit { .. }
            | Command::ChainEdgeAudit { .. }
            | Command::CheckpointAudit { .. }
            | Command::MarkAuditDelivered(_)
    )
}

/// Handles a committed command that cannot be decoded. Below the level
/// [`feature_level::LEADER_VALIDATES_COMMANDS`] the leader did not check commands first, so it is
/// rejected without effect; above, the node stops. All members do the same, because the feature level
/// is part of the state.
pub(super) fn reject_unreadable_command(
    state: &State,
    index: u64,
    error: &DecodeError,
) -> Result<Vec<u8>, StorageError> {
    let detail = error.to_string();
    if state.feature_level() >= feature_level::LEADER_VALIDATES_COMMANDS {
        return Err(StorageError::UnreadableCommand { index, detail });
    }
    tracing::error!(index, %detail, "log.entry_passed_over: skipped an entry that no member can decode; the state is unchanged");
    let rejection = Rejection::Invalid(outcome::reason::unreadable_entry(index, detail));
    Ok(outcome::codec::encode(&Err(rejection), state.feature_level()))
}

/// Executes one command in memory and adds its writes to the batch. Also returns whether it has changed what the archive
/// has about earlier entries.
pub(super) fn apply_command(
    state: &mut State,
    batch: &mut Batch,
    journal: Journal<'_>,
    points: &FailPoints,
    index: u64,
    envelope: &Envelope,
) -> Result<(Execution, bool), StorageError> {
    if let Some(execution) = stage::refuse_if_grown(state, envelope) {
        return Ok((execution, false));
    }
    let (execution, mut writes) = apply(state, &journal, LogIndex(index), envelope)?;
    for write in &mut writes {
        if let Write::Delta(_, delta) = write
            && points.has_bug(SeededBug::DeltaWithoutCascade)
        {
            delta.changes.retain(|change| {
                !matches!(&change.key, RowKey::Permission(key) if state.resource(&key.resource).is_none())
            });
        }
    }
    put_changes(batch, &writes, &execution.effects)?;
    if let Some(Event::AccountDeleted { account }) = execution.events.first() {
        empty_trash(batch, journal, state, account)?;
    }
    if let Command::ForgetHistory { before } = envelope.body
        && execution.reply.is_ok()
    {
        batch.delete_range(&keys::history_key(0)[..]..&keys::history_key(before)[..]);
    }
    if !points.has_bug(SeededBug::HistoryEntryLost) {
        put_history(batch, index, envelope, &execution.events);
    }
    Ok((execution, !writes.iter().all(|write| write.is_own(LogIndex(index)))))
}

pub(super) fn put_changes(
    batch: &mut Batch,
    writes: &[Write],
    effects: &[Effect],
) -> Result<(), StorageError> {
    writes.iter().try_for_each(|write| put_write(batch, write))?;
    for effect in effects {
        match effect {
            Effect::Put(row) => keys::put_row(batch, row)?,
            Effect::Delete(key) => batch.delete_with(|out| keys::put_key(out, key)),
        }
    }
    Ok(())
}

pub(super) fn put_history(batch: &mut Batch, index: u64, envelope: &Envelope, events: &[Event]) {
    // The audit chain already stores the others; history would store them twice.
    let events: Vec<&Event> =
        events.iter().filter(|event| !event.is_excluded_from_history()).collect();
    if !events.is_empty() {
        batch.put(&keys::history_key(index), &encode_history(envelope, &events));
    }
}

/// Deletes the trash of an account.
pub(super) fn empty_trash(
    batch: &mut Batch,
    journal: Journal<'_>,
    state: &State,
    account: &AccountName,
) -> Result<(), StorageError> {
    let Some(retention) = state.retention() else { return Ok(()) };
    journal.summaries(retention.trash_after, LogIndex(u64::MAX), |summary| {
        if summary.account == *account {
            let [from, to] = [summary.index, LogIndex(summary.index.0 - 1)]
                .map(|entry| entry_key(Table::Trash, entry));
            batch.delete_range(&from[..]..&to[..]);
        }
        Ok(ControlFlow::Continue(()))
    })
}
