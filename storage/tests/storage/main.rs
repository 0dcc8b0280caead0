//! Tests of the storage crate on the simulated disk and on RocksDB: golden bytes, crashes at every durable
//! step, damaged files, snapshots, keys.

#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::format_collect,
    reason = "a test that cannot go on has failed, and hexadecimal text is short"
)]

mod audit;
mod audit_segments;
mod backups;
mod coverage;
mod crash;
mod damage;
mod decoders;
mod digest;
mod fixtures;
mod golden;
mod journal;
mod kv;
mod log;
mod properties;
mod recorded;
mod replica;
mod seal;
mod secret_ids;
mod service_ca;
mod snapshots;
mod staging;
mod state;
mod wal_gaps;
