//! The web console: the files that a browser runs.

pub(crate) mod files;
