//! Executes a staged command on a copy of the state, and later makes that copy the state.
#![expect(clippy::wildcard_enum_match_arm, reason = "each match selects a few variants")]

use std::collections::BTreeMap;
use std::sync::Arc;

use super::codec::Staged;
use super::interference::Extent;
use super::recorded_archive::RecordedArchive;
use crate::apply::{self, Execution};
use crate::journal::{Archive, Summary, Write};
use crate::model::command::{Actor, Command, Envelope};
use crate::model::declare::rows::Memory;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::outcome::{self, Outcome, Rejection, Reply, reason};
use crate::model::precondition::Precondition;
use crate::model::records::{Account, RequestId, Revision};
use crate::model::stage::StageId;
use crate::rules::audit::job_records;
use crate::rules::replies::store_reply;
use crate::rules::stages::discard_effects;
use crate::rules::{evolve, lease};
use crate::state::State;
use crate::types::id::AccountName;
use crate::types::time::{LogIndex, Timestamp};

/// The part of a change that grows with its size. The commit changes none of it, except that it replaces
/// [`Staged::index`] in the keys of the archive.
#[derive(Debug)]
pub struct Bulk {
    /// The events, for the history.
    pub events: Vec<Event>,
    /// The writes to the state.
    pub effects: Vec<Effect>,
    /// The delta and the trash.
    pub writes: Vec<Write>,
}

/// A change that has been executed, but is not visible yet.
#[derive(Debug)]
pub struct Prepared {
    stage_id: StageId,
    /// The state with the change, except for its reply.
    state: State,
    extent: Arc<Extent>,
    outcome: Outcome,
    request_id: RequestId,
    is_of_role: bool,
    at: Timestamp,
    provisional: LogIndex,
    /// The last write of each row that may contain the provisional index.
    numbered: BTreeMap<RowKey, Effect>,
    summaries: Vec<Summary>,
    deleted_account: Option<AccountName>,
}

/// Executes the command of a stage on a copy of the state.
///
/// # Errors
/// The outer error is that of the archive, and the inner one the rejection of the command.
pub fn prepare<A: Archive>(
    state: &State,
    archive: &A,
    stage_id: StageId,
    Staged { envelope, index, .. }: &Staged,
) -> Result<Result<(Prepared, Bulk), Rejection>, A::Error> {
    let (mut next, (_, command)) = (state.recording(), envelope.unwrapped());
    // Each event would raise a revision that is ahead of the provisional index.
    let needs_revision = matches!(command.precondition(), Some(Precondition::Revision(_)));
    let ahead =
        || state.accounts().filter(|(_, account)| !needs_revision && account.revision.0 > index.0);
    for (name, account) in ahead() {
        next.put(&Row::Account(name.clone(), Account { revision: Revision(0), ..account.clone() }));
    }
    // A revision that equals it is not raised, so the result depends on it.
    for (name, _) in state.accounts().filter(|(_, account)| account.revision.0 == index.0) {
        next.revision(name);
    }
    let archive = RecordedArchive { archive, recording: next.clone() };
    let (execution, mut writes) = apply::apply(&mut next, &archive, *index, envelope)?;
    let Execution { reply, events, mut effects, replayed } = execution;
    let outcome = match reply {
        _ if replayed => return Ok(Err(Rejection::Invalid(reason::stage_lost()))),
        Ok(outcome) => outcome,
        Err(rejection) => return Ok(Err(rejection)),
    };
    if let Err(rejection) = check_data_key(&next, command) {
        return Ok(Err(rejection));
    }
    let extent = Arc::new(Extent::new(next.take_reads(), &effects));
    // The commit repeats the change's own writes of these rows.
    for (name, account) in ahead() {
        next.put(&Row::Account(name.clone(), account.clone()));
    }
    // Which reply the commit evicts depends on the entries until then.
    next.copy_replies_from(state);
    effects.retain(|effect| !is_reply(effect));
    // Deletions are included, because one may be the last write of its row.
    let numbered = effects.extract_if(.., |effect| effect.key().contains_log_index());
    let numbered = numbered.map(|effect| (effect.key(), effect)).collect();
    let summaries = writes.extract_if(.., |write| matches!(write, Write::Summary(_)));
    let summaries = summaries.filter_map(|write| match write {
        Write::Summary(summary) => Some(*summary),
        _ => None,
    });
    let prepared = Prepared {
        stage_id,
        state: next,
        extent,
        outcome,
        request_id: envelope.request_id,
        is_of_role: envelope.actor != Actor::Node,
        at: envelope.at,
        provisional: *index,
        numbered,
        summaries: summaries.collect(),
        deleted_account: match command {
            Command::DeleteAccount { account } => Some(account.clone()),
            _ => None,
        },
    };
    Ok(Ok((prepared, Bulk { events, effects, writes })))
}

/// A rotation of the data key may have resealed all other values while the change was staged. The proposer then plans
/// it again.
fn check_data_key(state: &State, command: &Command) -> Result<(), Rejection> {
    let mut generations = command.planned_changes().iter().filter_map(|change| match change {
        Event::CredentialCreated { key, .. } => key.sealed.generation(),
        Event::SecretVersionAdded { value, .. } | Event::IssuerSet { data: value, .. } => {
            value.as_ref()?.generation()
        }
        _ => None,
    });
    if state.keyring().is_some_and(|keyring| generations.any(|used| used < keyring.generation)) {
        return Err(match command.precondition() {
            Some(&Precondition::Revision(planned)) => {
                Rejection::Stale { planned, current: planned }
            }
            _ => Rejection::STALE,
        });
    }
    Ok(())
}

impl Prepared {
    /// Adds a write of a later entry. Returns `false` if the change must be prepared again.
    #[must_use]
    pub fn follow(&mut self, effect: &Effect) -> bool {
        let is_valid = match effect.key() {
            RowKey::StagedPart(stage_id, _) => stage_id != self.stage_id,
            _ => !self.extent.conflicts_with(&self.state, effect),
        };
        self.state.apply(effect);
        is_valid
    }

    /// The rows on which the change depends.
    pub fn extent(&self) -> Arc<Extent> {
        Arc::clone(&self.extent)
    }

    /// The account that the change deletes.
    pub fn deleted_account(&self) -> Option<&AccountName> {
        self.deleted_account.as_ref()
    }

    /// Replaces the state, which the change must have followed up to here, and returns the writes that are not in
    /// the [`Bulk`]. Afterward, `self` holds the old state, which may take long to free.
    ///
    /// # Errors
    /// The rejection of the commit; the state is then unchanged.
    pub fn commit(
        &mut self,
        state: &mut State,
        index: LogIndex,
        commit: &Envelope,
    ) -> Result<(Execution, Vec<Write>), Rejection> {
        let events = self.check(state, commit)?;
        std::mem::swap(state, &mut self.state);
        let mut effects = Vec::new();
        let numbered =
            self.numbered.values().map(|effect| self.renumbered(effect, index)).collect();
        state.apply_all(numbered, &mut effects);
        for event in &events {
            state.apply_all(evolve(state, index, commit.at, event), &mut effects);
        }
        let mut execution = finish(state, index, commit, self.stage_id, Ok(self.outcome.clone()));
        effects.append(&mut execution.effects);
        let summaries = self.summaries.iter().cloned().map(|summary| {
            Write::Summary(Box::new(if summary.index == self.provisional {
                let decided_at = Some(summary.at).filter(|at| *at != commit.at);
                Summary { index, at: commit.at, decided_at, ..summary }
            } else {
                Summary { undone_by: Some(index), ..summary }
            }))
        });
        Ok((Execution { events, effects, ..execution }, summaries.collect()))
    }

    /// Returns the events of the commit's audit records.
    fn check(&self, state: &State, commit: &Envelope) -> Result<Vec<Event>, Rejection> {
        // An issuer may have got its first lease since the preparation. This comes first, because a member that
        // prepares only now finds it before any of the following.
        lease::check_deletions(state, &self.state)?;
        if commit.request_id != self.request_id {
            return Err(Rejection::Invalid(reason::malformed_stage()));
        }
        // The command was decided by the time of its parts. Its proposer stages it again.
        let expired = |at| state.access_requests().expired_memberships(at).count();
        if self.is_of_role && expired(self.at) != expired(commit.at) {
            return Err(Rejection::Invalid(reason::stage_lost()));
        }
        match &commit.body {
            Command::WithAudit { node, records, .. } => job_records(state, *node, records),
            _ => Ok(Vec::new()),
        }
    }

    /// `self` must hold the old state.
    fn renumbered(&self, effect: &Effect, index: LogIndex) -> Effect {
        let Effect::Put(row) = effect else { return effect.clone() };
        let mut row = Row::clone(row);
        if let Row::Account(name, account) = &mut row {
            let before = self.state.account(name).map_or(0, |before| before.revision.0);
            account.revision = Revision(index.0.max(before + 1));
        }
        for entry in row.log_indexes().into_iter().filter(|entry| **entry == self.provisional) {
            *entry = index;
        }
        Effect::put(row)
    }
}

/// Executes a commit whose request has been executed before; `None` for a new request.
pub fn replay(state: &mut State, commit: &Envelope, stage_id: StageId) -> Option<Execution> {
    let mut execution = apply::replay(state, commit.request_id)?;
    state.apply_all(discard_effects(state, stage_id), &mut execution.effects);
    Some(execution)
}

/// Executes a commit that is rejected.
pub fn refuse(
    state: &mut State,
    index: LogIndex,
    commit: &Envelope,
    stage_id: StageId,
    rejection: Rejection,
) -> Execution {
    finish(state, index, commit, stage_id, Err(rejection))
}

/// Removes the parts, and stores the reply unless the proposer is expected to try again.
fn finish(
    state: &mut State,
    index: LogIndex,
    commit: &Envelope,
    stage_id: StageId,
    reply: Reply,
) -> Execution {
    let mut effects = Vec::new();
    state.apply_all(discard_effects(state, stage_id), &mut effects);
    let is_final = match &reply {
        Err(Rejection::Stale { .. }) => false,
        Err(Rejection::Invalid(reason)) => *reason != reason::stage_lost(),
        _ => true,
    };
    if is_final {
        let bytes = outcome::codec::encode(&reply, state.feature_level());
        state.apply_all(store_reply(state, index, commit.request_id, bytes), &mut effects);
    }
    Execution { reply, events: Vec::new(), effects, replayed: false }
}

/// An effect that a prepared change follows in the same way, but that lacks the bytes that are stored only on disk.
pub fn without_payload(effect: &Effect) -> Effect {
    let Effect::Put(row) = effect else { return effect.clone() };
    if row.memory() == Memory::No { Effect::Delete(row.key()) } else { effect.clone() }
}

fn is_reply(effect: &Effect) -> bool {
    match effect {
        Effect::Put(row) => matches!(**row, Row::StoredReply(..)),
        Effect::Delete(key) => matches!(key, RowKey::StoredReply(..)),
    }
}
