//! The state machine: [`apply`] executes the command of one log entry, in these phases.
//!
//! 1. **Replay.** A request that has been executed before gets its stored reply, and changes nothing.
//! 2. **Decide.** The command becomes events or a rejection.
//! 3. **Write.** The events become writes of rows, and the reply is stored for retries.
//! 4. **Consequences.** Further writes follow from the entry as a whole, so that no command can forget them.
//! 5. **Checks.** A change of the policy is rolled back if its result is not allowed.
//! 6. **Journal.** The change is recorded, so that it can be undone.
//!
//! There are seven kinds of consequences. The checks and the journal see only the first four.
//!
//! | Consequence | Module | When |
//! |---|---|---|
//! | KV paths get a new version | `rules::kv` | before the checks |
//! | Requests for access end with their roles | `rules::access_request` | before the checks |
//! | Leases are revoked | `rules::lease` | before the checks |
//! | The issuers of credentials are recorded | `rules::credentials::issuers` | before the checks |
//! | Logins that are no longer allowed end | `rules::login_revocation` | after the journal |
//! | Roles start a new incarnation | `rules::incarnation` | after the journal |
//! | Values in the trash follow their KV paths | `journal::kv_trash` | after the journal |
//!
//! The order of the writes is part of the format of the log, so changing it requires a feature level.

use crate::completion::Completion;
use crate::journal::{
    self, Applied, Archive, Changes, MemoryArchive, Origin, Write, kv_trash, legacy,
};
use crate::model::command::{Command, Envelope};
use crate::model::effect::{Effect, Row};
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::journal::JournalEvent;
use crate::model::outcome::{self, Outcome, Rejection, Reply, reason};
use crate::model::records::{Fingerprint, RequestId};
use crate::rules::credentials::issuers;
use crate::rules::replies::store_reply;
use crate::rules::revisions::with_revisions;
use crate::rules::{self, access_request, consent, incarnation, kv, lease, login_revocation, mfa};
use crate::state::State;
use crate::types::time::LogIndex;

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Execution {
    /// The answer.
    pub reply: Reply,
    /// The events, in order; empty if the command was rejected or replayed.
    pub events: Vec<Event>,
    /// All writes, in order. They are already applied to the state.
    pub effects: Vec<Effect>,
    /// Whether the request was executed before and the reply is the stored one.
    pub replayed: bool,
}

/// Executes the command of one log entry. The caller stores the effects and the returned writes to the archive.
///
/// The commit of a [staged change](crate::stage) calls this function with the assembled command.
///
/// # Errors
/// When the archive cannot be read. The state must not be used afterwards.
pub fn apply<A: Archive>(
    state: &mut State,
    archive: &A,
    index: LogIndex,
    envelope: &Envelope,
) -> Result<(Execution, Vec<Write>), A::Error> {
    if let Some(execution) = replay(state, envelope.request_id) {
        return Ok((execution, Vec::new()));
    }
    let (_, command) = envelope.unwrapped();
    let origin = journal::origin(state, command);
    let before = journal::is_compared(state, command).then(|| state.clone());
    let reads_archive = journal::reads_archive(state, envelope);
    let is_kv_upgrade = legacy::is_kv_upgrade(state, command);

    let decision = decide(state, archive, index, envelope)?;
    let mut entry = Entry::write(state, index, envelope, decision);
    if let Some((origin, before)) = origin.zip(before.as_ref())
        && let Err(rejection) = entry.check(before).and(entry.journal(archive, before, origin)?)
    {
        state.clone_from(before);
        return Ok(Entry::write(state, index, envelope, Decision::Rows(Err(rejection))).finish());
    }
    if let Some(before) = &before {
        entry.consequences_for_logins(before);
    }
    if reads_archive {
        entry.consequences_for_trash(archive, is_kv_upgrade)?;
    }
    entry.update_retention();
    entry.erase_fingerprints();
    Ok(entry.finish())
}

/// Calls [`apply`], and stores the result in an archive in memory.
pub fn apply_in_memory(
    state: &mut State,
    archive: &mut MemoryArchive,
    index: LogIndex,
    envelope: &Envelope,
) -> Execution {
    let Ok((execution, writes)) = apply(state, archive, index, envelope);
    archive.store(&execution.events, &execution.effects, writes);
    execution
}

/// The result of a request that has been executed before.
pub(crate) fn replay(state: &State, request: RequestId) -> Option<Execution> {
    let reply = outcome::codec::decode(&state.stored_reply(&request)?.reply)
        .unwrap_or_else(|error| Err(Rejection::Invalid(reason::unreadable_reply(error))));
    Some(Execution { reply, events: Vec::new(), effects: Vec::new(), replayed: true })
}

enum Decision {
    /// The writes follow from the events.
    Events(Result<(Vec<Event>, Outcome), Rejection>),
    /// The writes are given, because the journal restores rows that no event contains.
    Rows(Result<Changes, Rejection>),
}

fn decide<A: Archive>(
    state: &State,
    archive: &A,
    index: LogIndex,
    envelope: &Envelope,
) -> Result<Decision, A::Error> {
    if let (_, Command::Journal(command)) = envelope.unwrapped()
        && state.retention().is_some()
    {
        return journal::decide(state, archive, index, envelope, command).map(Decision::Rows);
    }
    let decision = rules::decide(state, index, envelope);
    let is_stale =
        decision.is_ok() && journal::overtaken::is_overtaken(archive, envelope.unwrapped().1)?;
    Ok(Decision::Events(if is_stale { Err(Rejection::STALE) } else { decision }))
}

/// An entry that is being applied. The state contains all of its effects so far.
struct Entry<'a> {
    state: &'a mut State,
    index: LogIndex,
    envelope: &'a Envelope,
    reply: Reply,
    events: Vec<Event>,
    effects: Vec<Effect>,
    writes: Vec<Write>,
    trashed: kv_trash::Added,
}

impl<'a> Entry<'a> {
    /// Writes a decision, its reply, and the consequences that precede the checks.
    fn write(
        state: &'a mut State,
        index: LogIndex,
        envelope: &'a Envelope,
        decision: Decision,
    ) -> Self {
        let mut entry = Self {
            state,
            index,
            envelope,
            reply: Ok(Outcome::Done),
            events: Vec::new(),
            effects: Vec::new(),
            writes: Vec::new(),
            trashed: kv_trash::Added::new(),
        };
        match decision {
            Decision::Events(decision) => entry.write_events(decision),
            Decision::Rows(decision) => entry.write_rows(decision),
        }
        entry
    }

    fn write_events(&mut self, decision: Result<(Vec<Event>, Outcome), Rejection>) {
        self.reply = decision.map(|(events, outcome)| {
            self.events = if let Some(plan) = Completion::of(self.envelope.unwrapped().1) {
                plan.write(self.state, (self.index, self.envelope.at), events, &mut self.effects)
            } else {
                for event in &events {
                    self.evolve(event);
                }
                events
            };
            outcome
        });
        self.consequences_of_writes();
        if self.reply.is_ok() {
            self.extend(issuers::consequences(self.state, self.envelope.subject(), &self.events));
            self.extend(rules::effects_without_event(self.state, self.index, self.envelope));
        }
        if !self.is_stale() && self.envelope.body.stores_reply() {
            self.store_reply();
        }
    }

    fn write_rows(&mut self, decision: Result<Changes, Rejection>) {
        self.reply = decision.map(|Changes { events, effects, writes }| {
            self.extend(with_revisions(self.state, self.index, self.envelope.at, effects));
            (self.events, self.writes) = (events, writes);
            Outcome::Done
        });
        if !self.is_stale() {
            self.store_reply();
        }
        self.consequences_of_writes();
        // Whoever sets an authenticator's setting back has chosen it.
        let values =
            self.events.iter().filter(|one| matches!(one, Event::SecretVersionAdded { .. }));
        let values: Vec<Event> = values.cloned().collect();
        if self.state.feature_level() >= feature_level::SECRET_CHANGES {
            self.extend(issuers::consequences(self.state, self.envelope.subject(), &values));
        }
    }

    /// The HTTP API plans a stale change again, with the same request ID, so that reply is not stored.
    fn is_stale(&self) -> bool {
        matches!(self.reply, Err(Rejection::Stale { .. }))
    }

    fn consequences_of_writes(&mut self) {
        if self.state.feature_level() < feature_level::SECRET_DELIVERY {
            return;
        }
        let (index, at) = (self.index, self.envelope.at);
        let (of_paths, of_variables) =
            kv::consequences(self.state, at, &self.events, &self.effects);
        self.extend(of_paths);
        let (of_requests, removals) =
            access_request::consequences(self.state, (index, at), &self.effects);
        self.extend(removals);
        for event in of_variables.into_iter().chain(of_requests) {
            self.evolve(&event);
            self.events.push(event);
        }
        self.extend(lease::effects_of_entry(self.state, at, &self.events, &self.effects));
    }

    fn consequences_for_logins(&mut self, before: &State) {
        if self.state.feature_level() < feature_level::LOGIN_EPOCHS {
            return;
        }
        let (after, at, effects) = (&*self.state, self.envelope.at, &self.effects);
        let mut ended = login_revocation::consequences(before, after, (self.index, at), effects);
        ended.extend(incarnation::renewals(before, after, at, &self.events, effects));
        self.extend(ended);
    }

    fn consequences_for_trash<A: Archive>(
        &mut self,
        archive: &A,
        is_kv_upgrade: bool,
    ) -> Result<(), A::Error> {
        let (state, trashed) = (&*self.state, std::mem::take(&mut self.trashed));
        let mut changes =
            kv_trash::follow(state, archive, &self.events, &self.effects, &self.writes, trashed)?;
        if is_kv_upgrade && state.feature_level() >= feature_level::VAULT_MIGRATION {
            changes.effects.extend(legacy::link_kv_trash(state, archive)?);
        }
        self.extend(changes.effects);
        self.events.extend(changes.events);
        self.writes.extend(changes.writes);
        Ok(())
    }

    fn check(&self, before: &State) -> Result<(), Rejection> {
        // The commit of a staged change repeats this check.
        lease::check_deletions(&before.unrecorded(), &self.state.unrecorded())?;
        if let Some(actor) = self.envelope.subject() {
            consent::check(before, self.state, actor, &self.events)?;
        }
        mfa::check_admin(before, self.state, self.envelope.subject(), &self.effects)
    }

    /// Records the change, or rejects it if it would move too much to the trash.
    fn journal<A: Archive>(
        &mut self,
        archive: &A,
        before: &State,
        origin: Origin,
    ) -> Result<Result<(), Rejection>, A::Error> {
        let (after, index, effects) = (&*self.state, self.index, &self.effects);
        let (events, envelope) = (&self.events, self.envelope);
        let is_move = |event: &Event| matches!(event, Event::Journal(JournalEvent::Moved { .. }));
        if origin != Origin::System && !events.iter().any(is_move) {
            self.trashed = kv_trash::added(before, after, index, effects);
        }
        let applied = Applied { before, after, events, effects, index, envelope, origin };
        Ok(applied.record(archive)?.map(|recorded| self.writes.extend(recorded)))
    }

    fn update_retention(&mut self) {
        if self.reply.is_ok()
            && let Some(row) =
                journal::next_retention(self.state, self.index, self.envelope, &self.events)
        {
            self.extend(vec![Effect::put(Row::Retention(Box::new(row)))]);
        }
    }

    /// A fingerprint in the history would outlive the destruction of its value.
    fn erase_fingerprints(&mut self) {
        for event in self.events.iter_mut().filter(|_| self.state.retention().is_some()) {
            if let Event::SecretVersionAdded { fingerprint, .. }
            | Event::SecretRotated { fingerprint, .. } = event
                && (*fingerprint != Fingerprint::REMOVED
                    || self.state.feature_level() < feature_level::REVOCATION)
            {
                *fingerprint = Fingerprint([0; 16]);
            }
        }
    }

    fn store_reply(&mut self) {
        let bytes = outcome::codec::encode(&self.reply, self.state.feature_level());
        self.extend(store_reply(self.state, self.index, self.envelope.request_id, bytes));
    }

    fn evolve(&mut self, event: &Event) {
        self.extend(rules::evolve(self.state, self.index, self.envelope.at, event));
    }

    fn extend(&mut self, effects: Vec<Effect>) {
        self.state.apply_all(effects, &mut self.effects);
    }

    fn finish(self) -> (Execution, Vec<Write>) {
        let Self { reply, events, effects, writes, .. } = self;
        (Execution { reply, events, effects, replayed: false }, writes)
    }
}
