//! Decides the journal's own commands. They read the archive, and result directly in writes.

use super::archive::{Archive, Changes, Decision, Write};
use super::rows::{ciphertext, key_of};
use super::{destroy, undo};
use crate::access::rbac::Subject;
use crate::model::command::Envelope;
use crate::model::effect::{Effect, Row};
use crate::model::event::Event;
use crate::model::journal::{JournalCommand, JournalEvent, Retention, SecretMove, TrashedValue};
use crate::model::outcome::{Rejection, reason};
use crate::rules::{evolve, secret_move};
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

pub(crate) fn decide<A: Archive>(
    state: &State,
    archive: &A,
    index: LogIndex,
    envelope: &Envelope,
    command: &JournalCommand,
) -> Decision<Changes, A> {
    if let Err(rejection) = envelope.check_incarnation(state) {
        return Ok(Err(rejection));
    }
    let current = envelope.without_expired_access(state);
    let (state, actor, now) = (current.as_ref().unwrap_or(state), envelope.subject(), envelope.at);
    Ok(match command {
        JournalCommand::Undo(entry) => undo::plan(state, archive, *entry, actor, now)?
            .and_then(|plan| plan.into_changes(state, index, None)),
        JournalCommand::UndoMove(entry, values) => undo::plan(state, archive, *entry, actor, now)?
            .and_then(|plan| plan.into_changes(state, index, Some(values))),
        JournalCommand::Move(command) => move_secrets(state, (index, now), actor, command),
        JournalCommand::Destroy(id, version) => destroy::live_values(state, actor, id, *version),
        JournalCommand::DestroyDeleted(id, entries) => {
            destroy::trashed_values(state, archive, actor, id, entries)?
        }
        _ if actor.is_some() => Err(Rejection::Invalid(reason::trash_is_internal())),
        JournalCommand::Expire { deltas_through, trash_through, undo_days } => {
            let retention = Retention {
                undo_days: *undo_days,
                ..state.retention().cloned().unwrap_or_default()
            };
            let trash_through =
                if *undo_days == 0 { index } else { trash_through.unwrap_or_default().min(index) };
            Ok(expire(archive, retention, *deltas_through, trash_through)?)
        }
        JournalCommand::Reseal(values) => Ok(reseal(archive, values)?),
    })
}

fn move_secrets(
    state: &State,
    (index, at): (LogIndex, Timestamp),
    actor: Option<Subject<'_>>,
    SecretMove { from, to, values, empties_folder }: &SecretMove,
) -> Result<Changes, Rejection> {
    let (actor, sources) = (actor.ok_or(Rejection::Unauthenticated)?, values.keys().collect());
    let secret_move::Plan { pairs, mut events, .. } =
        secret_move::plan(state, actor, (from, to), &sources)?;
    if *empties_folder && !secret_move::is_emptied(state, from, &sources) {
        return Err(Rejection::STALE);
    }
    let (mut next, mut effects) = (state.clone(), Vec::new());
    for event in &events {
        next.apply_all(evolve(&next, index, at, event), &mut effects);
    }
    effects.extend(secret_move::transfer(state, &pairs, values)?);
    events.extend(
        pairs.into_iter().map(|(from, to)| Event::Journal(JournalEvent::Moved { from, to })),
    );
    Ok(Changes { events, effects, writes: Vec::new() })
}

fn expire<A: Archive>(
    archive: &A,
    mut retention: Retention,
    deltas_through: Option<LogIndex>,
    trash_through: LogIndex,
) -> Result<Changes, A::Error> {
    let mut writes = Vec::new();
    if let Some(last) = deltas_through.map(|entry| archive.summary(entry)).transpose()?.flatten() {
        (retention.deltas_after, retention.deltas_since) = (last.index, last.at);
        writes.push(Write::ExpireDeltas(last.index));
    }
    let trash_through = trash_through.max(retention.deltas_after);
    if trash_through > retention.trash_after {
        retention.trash_after = trash_through;
        writes.push(Write::ExpireTrash(trash_through));
    }
    retention
        .deleted_accounts
        .retain(|_, deleted| *deleted > retention.deltas_after.min(retention.history_after));
    Ok(Changes {
        events: Vec::new(),
        effects: vec![Effect::put(Row::Retention(Box::new(retention)))],
        writes,
    })
}

/// Skips the values that have left the trash in the meantime.
fn reseal<A: Archive>(archive: &A, values: &[TrashedValue]) -> Result<Changes, A::Error> {
    let mut changes = Changes::default();
    for TrashedValue { entry, attachment, sealed } in values {
        if let Some(mut row) = archive.trashed_row(*entry, &key_of(attachment))?
            && let Some(stored) = ciphertext(&mut row)
        {
            stored.clone_from(sealed);
            changes.writes.push(Write::Trash(*entry, Effect::put(row)));
        }
    }
    Ok(changes)
}
