//! The commands that compare and revert the policy changes in the journal.

pub(crate) mod diff;
mod row_differences;
pub(crate) mod undo;
