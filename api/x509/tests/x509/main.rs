//! Tests of reading files and CSRs, and of path validation.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod chains;
mod csrs;
mod data;
mod files;
mod paths;
