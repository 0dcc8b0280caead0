//! Lets a follower serve after a restart without having heard from a leader. It has to show two things.
//!
//! *Its state is not older than before.* A follower syncs its commit index before it applies entries
//! (`adapter/commit_sync.rs`), so replaying its log restores all that it has served, and nothing uncommitted.
//!
//! *Its staleness is within the limit.* It regularly saves a *mark* with its staleness and its clocks, and after a
//! restart it adds the time since then. A mark that was not updated only overestimates the staleness.
//!
//! A mark counts only in the next run and in the file to which it was written, which rules out copied files. Two
//! things leave no trace on the machine: the rollback of a whole block device, and a wall clock that loses time while
//! the machine is off.

mod host;
mod mark;
mod mark_file;
mod suspension;

pub use host::{Host, Moment};
pub use mark_file::MarkFile;
pub(crate) use suspension::Suspensions;
