//! The system tier: tests that need root and a disposable machine. See `node/docs/development/testing.md`.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

mod as_root;
mod clients;
#[expect(dead_code, reason = "each tier uses only a part of it")]
#[path = "../support/single_node.rs"]
mod node;
#[path = "../support/scripts.rs"]
mod scripts;
mod shipping;
