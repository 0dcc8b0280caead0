//! The system tier: tests that need root and a disposable machine. See `node/docs/development/testing.md`.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

mod clients;
#[path = "../support/scripts.rs"]
mod scripts;
mod shipping;
