//! Executes commands without the journal.

use crate::model::command::{Command, Envelope};
use crate::model::effect::Effect;
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::outcome::{self, Outcome, Rejection, Reply, reason};
use crate::model::records::RequestId;
use crate::rules::replies::store_reply;
use crate::rules::revisions::with_revisions;
use crate::rules::{access_request, decide, effects_without_event, evolve, kv, lease};
use crate::state::State;
use crate::types::time::{LogIndex, Timestamp};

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

/// Executes the command of one log entry: decides it, applies the effects of each event, and stores
/// the reply for retries.
///
/// [`Rejection::Stale`] is not stored, because the HTTP API plans again with the same request id.
/// Neither are the replies to audit batches and to the parts of a stage, which are idempotent.
pub fn execute(state: &mut State, index: LogIndex, envelope: &Envelope) -> Execution {
    if let Some(execution) = replay(state, envelope.request_id) {
        return execution;
    }
    let (mut events, reply) = match decide(state, index, envelope) {
        Ok((events, outcome)) => (events, Ok(outcome)),
        Err(rejection) => (Vec::new(), Err(rejection)),
    };
    let mut effects = Vec::new();
    for event in &events {
        apply(state, evolve(state, index, envelope.at, event), &mut effects);
    }
    apply_consequences(state, index, envelope.at, &mut events, &mut effects);
    if reply.is_ok() {
        apply(state, effects_without_event(state, index, envelope), &mut effects);
    }
    let is_idempotent = matches!(
        envelope.body,
        Command::AppendAudit { .. } | Command::ChainAudit { .. } | Command::Stage(_)
    );
    if !is_idempotent && !matches!(reply, Err(Rejection::Stale { .. })) {
        let bytes = outcome::codec::encode(&reply, state.feature_level());
        apply(state, store_reply(state, index, envelope.request_id, bytes), &mut effects);
    }
    Execution { reply, events, effects, replayed: false }
}

/// The result of a request that has been executed before.
pub(crate) fn replay(state: &State, request: RequestId) -> Option<Execution> {
    let reply = outcome::codec::decode(&state.stored_reply(&request)?.reply)
        .unwrap_or_else(|error| Err(Rejection::Invalid(reason::unreadable_reply(error))));
    Some(Execution { reply, events: Vec::new(), effects: Vec::new(), replayed: true })
}

/// Executes a command that has been decided elsewhere, down to its effects.
pub(crate) fn execute_planned(
    state: &mut State,
    index: LogIndex,
    envelope: &Envelope,
    decision: Result<(Vec<Event>, Vec<Effect>), Rejection>,
) -> Execution {
    let reply = decision.as_ref().map(|_| Outcome::Done).map_err(Clone::clone);
    let (mut events, effects) = decision.unwrap_or_default();
    let mut effects = with_revisions(state, index, envelope.at, effects);
    let bytes = outcome::codec::encode(&reply, state.feature_level());
    effects.extend(store_reply(state, index, envelope.request_id, bytes));
    for effect in &effects {
        state.apply(effect);
    }
    apply_consequences(state, index, envelope.at, &mut events, &mut effects);
    Execution { reply, events, effects, replayed: false }
}

/// The versions of KV paths, the requests for access and the leases follow from an entry as a whole.
fn apply_consequences(
    state: &mut State,
    index: LogIndex,
    at: Timestamp,
    events: &mut Vec<Event>,
    effects: &mut Vec<Effect>,
) {
    if state.feature_level() >= feature_level::SECRET_DELIVERY {
        let (of_paths, of_variables) = kv::consequences(state, at, events, effects);
        apply(state, of_paths, effects);
        let (of_requests, removals) = access_request::consequences(state, (index, at), effects);
        apply(state, removals, effects);
        for event in of_variables.into_iter().chain(of_requests) {
            apply(state, evolve(state, index, at, &event), effects);
            events.push(event);
        }
        apply(state, lease::effects_of_entry(state, at, events, effects), effects);
    }
}

/// Applies new writes to the state, and appends them to `effects`.
pub(crate) fn apply(state: &mut State, new: Vec<Effect>, effects: &mut Vec<Effect>) {
    for effect in &new {
        state.apply(effect);
    }
    effects.extend(new);
}
