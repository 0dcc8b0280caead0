//! The web console: the files that a browser runs, and the sessions of people who have logged in.

pub(crate) mod directory_checks;
pub(crate) mod files;
pub(crate) mod session;
pub(crate) mod ways;
