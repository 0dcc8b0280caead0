//! The interop tier: tests with real clients, real partners and a browser. See `node/docs/development/testing.md`.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail loudly")]

mod backup_keys;
mod backup_s3;
mod clients;
mod clocks;
mod cluster_certificates;
mod connect;
mod console;
mod delivery;
mod dev;
mod events;
mod hsms;
mod issuing;
mod kms;
#[expect(dead_code, reason = "each tier uses only a part of it")]
#[path = "../support/single_node.rs"]
mod node;
#[path = "../support/scripts.rs"]
mod scripts;
mod shipping;
mod softhsm;
mod systemd;
mod terminal;
mod upgrade;
