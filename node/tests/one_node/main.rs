//! Tests of the administration of a single node, with real processes.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod audit_archive;
mod feature_level;
mod history;
#[expect(dead_code, reason = "each tier uses only a part of it")]
#[path = "../support/single_node.rs"]
mod node;
mod recovery_shares;
mod reload;
mod seed;
mod setup;
mod systemd;
mod unseal;
