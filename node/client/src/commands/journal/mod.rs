//! The commands that compare and revert the changes in the journal.

pub(crate) mod diff;
mod row_differences;
pub(crate) mod secret_changes;
pub(crate) mod undo;
