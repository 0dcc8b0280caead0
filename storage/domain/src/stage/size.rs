//! Decides which changes are too large for one entry.

use crate::access::rbac::{admin_role, root_policy};
use crate::apply::Execution;
use crate::completion::Completion;
use crate::model::command::{Command, Envelope};
use crate::model::event::Event;
use crate::model::outcome::Rejection;
use crate::state::State;

/// Most rows of a deletion in one entry. Its proposer stages it well below this size.
const UNSTAGED_ROWS_MAX: usize = 4_000;

/// Rejects a deletion that was small when it was planned, and would now delay the log. Its next plan is staged.
pub fn refuse_if_grown(state: &State, envelope: &Envelope) -> Option<Execution> {
    let (_, command) = envelope.unwrapped();
    let has_grown = Completion::of(command).is_some()
        && state.stored_reply(&envelope.request_id).is_none()
        && writes_more_than(state, command, UNSTAGED_ROWS_MAX);
    has_grown.then(|| Execution {
        reply: Err(Rejection::STALE),
        events: Vec::new(),
        effects: Vec::new(),
        replayed: false,
    })
}

/// Estimates whether a load or deletion writes more than `limit` rows. It is a rule of the log, through [`refuse_if_grown`].
pub fn writes_more_than(state: &State, command: &Command, limit: usize) -> bool {
    if let Command::DeleteAccount { account } = command {
        return state.removal_exceeds([admin_role(account), root_policy(account)].iter(), limit);
    }
    let changes = command.planned_changes();
    let removed = changes.iter().filter_map(|change| {
        let (Event::RoleRemoved { role: id } | Event::ResourceRemoved { resource: id }) = change
        else {
            return None;
        };
        Some(id)
    });
    // Repeating a query takes about a tenth of the time for a write.
    let queries = command.precondition().map_or(0, |one| one.queries().len());
    if queries / 10 > limit || changes.len() > limit {
        return true;
    }
    let found =
        Completion::of(command).map_or(Some(Vec::new()), |plan| plan.unnamed_records(state, limit));
    found
        .as_ref()
        .is_none_or(|found| state.removal_exceeds(removed.chain(found), limit - changes.len()))
}
