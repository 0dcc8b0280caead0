//! Staged changes: a large load, deletion or undo travels through the log in parts, and takes effect with a small
//! commit entry.
//!
//! The commit executes the assembled command in the state just before it, as if it had been one entry there. It
//! therefore has the same permission checks, and cannot overwrite a change that was committed after the parts.
//!
//! That execution is split into [`prepare`] and [`Prepared::commit`], of which only the first is slow. A member can
//! run it ahead of the commit, on an earlier state, and then let the result [follow](Prepared::follow) the entries
//! in between, unless they write what it has [read](crate::state::ReadSet). This is a local optimization: a member that has not
//! prepared the change reaches the same state.

mod codec;
mod prepared;
mod recorded_archive;

pub use self::codec::{CHANGE_BYTES_MAX, PART_BYTES, Stage, Staged, TooLarge, assemble, split};
pub use self::prepared::{Bulk, Prepared, prepare, refuse, replay, without_payload};
use crate::access::rbac::{admin_role, root_policy};
use crate::model::command::{Command, Envelope};
use crate::model::event::Event;
use crate::model::stage::{StageCommand, StageId};
use crate::state::State;

/// The stage that an entry commits.
pub fn committed_by(envelope: &Envelope) -> Option<StageId> {
    let Command::Stage(StageCommand::Commit(stage)) = envelope.unwrapped().1 else { return None };
    Some(*stage)
}

/// Estimates whether a load or deletion writes more than `limit` rows.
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
    queries / 10 > limit
        || changes.len() > limit
        || state.removal_exceeds(removed, limit - changes.len())
}
