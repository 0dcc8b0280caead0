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
mod interference;
mod prepared;
mod recorded_archive;
mod size;

pub use self::codec::{CHANGE_BYTES_MAX, PART_BYTES, Stage, Staged, TooLarge, assemble, split};
pub use self::interference::{Extent, Interference};
pub use self::prepared::{Bulk, Prepared, prepare, refuse, replay, without_payload};
pub use self::size::{refuse_if_grown, writes_more_than};
use crate::model::command::{Command, Envelope};
use crate::model::stage::{StageCommand, StageId};

/// The stage that an entry commits.
pub fn committed_by(envelope: &Envelope) -> Option<StageId> {
    let Command::Stage(StageCommand::Commit(stage)) = envelope.unwrapped().1 else { return None };
    Some(*stage)
}
