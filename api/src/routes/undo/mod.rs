//! Lists policy changes and deleted secrets, and reverts changes.

mod conflicts;
pub(crate) mod list;
mod report;
pub(crate) mod revert;
mod sentence;
mod skipped;
pub(crate) mod trash;
mod viewer;
mod visible;
