//! Executes a command, and keeps the journal and the [`Retention`] row up to date.
#![expect(clippy::wildcard_enum_match_arm, reason = "the journal ignores most commands and events")]

use super::archive::{Archive, Changes, Decision, Write};
use super::delta::Origin;
use super::record::Applied;
use super::rows::{ciphertext, key_of};
use super::{destroy, kv_trash, legacy, undo};
use crate::access::rbac::Subject;
use crate::execute::{self as evolve, Execution};
use crate::model::command::{Command, Envelope};
use crate::model::effect::{Effect, Row};
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::journal::{
    JournalCommand, JournalEvent, Retention, TrashedValue, UNDO_DAYS_DEFAULT,
};
use crate::model::keys::KeyCommand;
use crate::model::kv::{KvEvent, VersionAction};
use crate::model::outcome::Rejection;
use crate::model::outcome::reason;
use crate::model::pki::command::CaCommand;
use crate::model::records::Fingerprint;
use crate::model::user::{UserAction, UserCommand};
use crate::rules::{incarnation, lease, login_revocation, mfa};
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

/// As [`evolve::execute`], and also returns the writes to the archive.
///
/// # Errors
/// When the archive cannot be read. The state must not be used afterwards.
pub fn execute<A: Archive>(
    state: &mut State,
    archive: &A,
    index: LogIndex,
    envelope: &Envelope,
) -> Result<(Execution, Vec<Write>), A::Error> {
    let (_, command) = envelope.unwrapped();
    let is_active = |state: &State| {
        state.retention().is_some() && state.stored_reply(&envelope.request_id).is_none()
    };
    let origin = origin(command);
    let changes_access = origin.is_some()
        || matches!(
            command,
            Command::ToggleAuthenticator { .. }
                | Command::Cluster(_)
                | Command::User(_)
                | Command::RemoveMemberNode { .. }
        );
    let before = (changes_access && is_active(state)).then(|| state.clone());
    let may_read = reads_archive(state, envelope);
    let is_upgrade = legacy::is_due(state, command);
    let (mut writes, mut trashed) = (Vec::new(), kv_trash::Added::new());
    let mut execution = match command {
        Command::Journal(command) if is_active(state) => {
            let (actor, current) = (envelope.subject(), envelope.without_expired_access(state));
            let decision = match envelope.check_incarnation(state) {
                Ok(()) => decide(
                    current.as_ref().unwrap_or(state),
                    archive,
                    index,
                    envelope.at,
                    actor,
                    command,
                )?,
                Err(rejection) => Err(rejection),
            };
            let decision = decision.map(|changes| {
                writes = changes.writes;
                (changes.events, changes.effects)
            });
            evolve::execute_planned(state, index, envelope, decision)
        }
        _ => evolve::execute(state, index, envelope),
    };
    if let Some((origin, before)) = origin.zip(before.as_ref()) {
        if origin != Origin::System {
            trashed = kv_trash::added(before, state, index, &execution.effects);
        }
        let applied =
            Applied { before, after: state, effects: &execution.effects, index, envelope, origin };
        let checked = lease::check_deletions(before, state)
            .and_then(|()| mfa::check_admin(before, state, envelope.subject(), &execution.effects));
        match checked.and(applied.record(archive)?) {
            Ok(recorded) => writes.extend(recorded),
            Err(rejection) => {
                state.clone_from(before);
                return Ok((
                    evolve::execute_planned(state, index, envelope, Err(rejection)),
                    Vec::new(),
                ));
            }
        }
    }
    if let Some(before) = before.filter(|_| state.feature_level() >= feature_level::LOGIN_EPOCHS) {
        let (at, effects) = (envelope.at, &execution.effects);
        let mut ended = login_revocation::consequences(&before, state, (index, at), effects);
        ended.extend(incarnation::renewals(&before, state, at, &execution.events, effects));
        for effect in &ended {
            state.apply(effect);
        }
        execution.effects.extend(ended);
    }
    if may_read {
        let mut changes = kv_trash::follow(state, archive, &execution, &writes, trashed)?;
        if is_upgrade && state.feature_level() >= feature_level::VAULT_MIGRATION {
            changes.effects.extend(legacy::effects(state, archive)?);
        }
        for effect in &changes.effects {
            state.apply(effect);
        }
        execution.effects.extend(changes.effects);
        execution.events.extend(changes.events);
        writes.extend(changes.writes);
    }
    if execution.reply.is_ok()
        && !execution.replayed
        && let Some(retention) = next_retention(state, index, envelope, &execution.events)
    {
        let effect = Effect::put(Row::Retention(Box::new(retention)));
        state.apply(&effect);
        execution.effects.push(effect);
    }
    // A fingerprint in the history would outlive the destruction of its value.
    for event in execution.events.iter_mut().filter(|_| state.retention().is_some()) {
        if let Event::SecretVersionAdded { fingerprint, .. }
        | Event::SecretRotated { fingerprint, .. } = event
            && (*fingerprint != Fingerprint::REMOVED
                || state.feature_level() < feature_level::REVOCATION)
        {
            *fingerprint = Fingerprint([0; 16]);
        }
    }
    Ok((execution, writes))
}

/// Whether [`execute`] may read the archive, which must then have the writes of all earlier entries.
pub fn reads_archive(state: &State, envelope: &Envelope) -> bool {
    let (_, command) = envelope.unwrapped();
    state.retention().is_some()
        && (origin(command).is_some()
            || matches!(command, Command::Journal(_))
            || kv_trash::is_affected_by(state, command)
            || legacy::is_due(state, command))
}

/// `None` if the command cannot change the policy.
fn origin(command: &Command) -> Option<Origin> {
    match command {
        Command::LoadPolicy { policy, .. } => Some(Origin::Load(policy.clone())),
        Command::ChangeAccount { .. }
        | Command::AddMember { .. }
        | Command::RemoveMember { .. }
        | Command::EnrolHost { .. } => Some(Origin::Api),
        Command::WriteFolder(write) if write.values.values().any(Option::is_none) => {
            Some(Origin::Api)
        }
        Command::Journal(JournalCommand::Undo(entry)) => Some(Origin::Undo(*entry)),
        Command::CreateAccount { .. }
        | Command::DeleteAccount { .. }
        // An undo would revert only the added keys of a write. Paths and variables have versions instead.
        | Command::Kv(_)
        | Command::WriteFolder(_)
        // These start and end temporary memberships, which no undo restores.
        | Command::Access(_)
        | Command::User(UserCommand { action: UserAction::SetDisabled(true), .. })
        | Command::Keys(KeyCommand::ResetAdmin { .. })
        | Command::ServiceCa(CaCommand::Configure { .. }) => Some(Origin::System),
        _ => None,
    }
}

fn decide<A: Archive>(
    state: &State,
    archive: &A,
    index: LogIndex,
    now: Timestamp,
    actor: Option<Subject<'_>>,
    command: &JournalCommand,
) -> Decision<Changes, A> {
    Ok(match command {
        JournalCommand::Undo(entry) => undo::plan(state, archive, *entry, actor, now)?
            .and_then(|plan| plan.into_changes(index)),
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

/// `None` if the row does not change.
fn next_retention(
    state: &State,
    index: LogIndex,
    envelope: &Envelope,
    events: &[Event],
) -> Option<Retention> {
    let Some(current) = state.retention() else {
        return (state.feature_level() >= feature_level::JOURNAL).then(|| Retention {
            history_after: index,
            deltas_after: index,
            deltas_since: envelope.at,
            trash_after: index,
            undo_days: UNDO_DAYS_DEFAULT,
            ..Retention::default()
        });
    };
    if let Command::ForgetHistory { before } = envelope.body {
        let history_after = current.history_after.max(LogIndex(before.saturating_sub(1)));
        return Some(Retention { history_after, ..current.clone() });
    }
    Some(match events.first()? {
        event if event.starts_timeline() => Retention { timeline_start: index, ..current.clone() },
        Event::Journal(JournalEvent::Undone(..)) => {
            Retention { last_undo: index, ..current.clone() }
        }
        Event::Journal(_) | Event::Kv(KvEvent::VersionsChanged(_, VersionAction::Destroy, _)) => {
            Retention { last_destroy: index, ..current.clone() }
        }
        Event::AccountDeleted { account } => {
            let mut next = current.clone();
            next.deleted_accounts.insert(account.clone(), index);
            next
        }
        _ => return None,
    })
}
