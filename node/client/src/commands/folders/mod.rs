//! The `secret` commands that work on a whole folder, and the client of the folder routes.

mod change;
pub(crate) mod copy;
pub(crate) mod diff;
pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod key;
pub(crate) mod moves;
pub(crate) mod route;
