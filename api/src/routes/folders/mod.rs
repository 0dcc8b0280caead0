//! `/folders`, `/folder-exports`, `/folder-diffs` and `/moves`: work with all the secrets below a path. A folder
//! needs no privilege of its own, because each variable is checked and audited separately.

mod audit;
pub(crate) mod change;
pub(crate) mod diff;
pub(crate) mod export;
mod input;
pub(crate) mod list;
pub(crate) mod moves;
mod names;
mod plan;
pub(crate) mod reader;
