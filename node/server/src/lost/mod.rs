//! The changes that a promotion has lost.
//!
//! Before a member joins a new timeline, it saves a backup and a `list` of the changes after the common index (`save`,
//! `files`). After it has joined, it removes the changes that the new timeline also has. It repeats that regularly
//! (`service`), because a client may still retry a request, and the history that proves it expires. The `report` merges
//! the lists of all members.

mod describe;
mod files;
mod list;
mod report;
mod save;
mod service;

pub use list::LostList;
pub(crate) use report::report;
pub(crate) use service::{install, update};
