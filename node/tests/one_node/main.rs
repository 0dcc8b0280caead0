//! Tests of the administration of a single node, with real processes.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod backup;
mod feature_level;
mod history;
mod hsms;
mod node;
#[path = "../support/package.rs"]
mod package;
mod reload;
mod seed;
mod systemd;
mod unseal;
