//! Integration tests: whole clusters in one process, with QUIC on loopback and real storage.

#![expect(
    clippy::unwrap_used,
    clippy::cast_possible_truncation,
    reason = "tests: a failure is a panic, and ids are small"
)]

mod forks;
mod identity;
mod leadership;
mod lifecycle;
mod log;
mod refusals;
mod slow_disks;
mod slow_links;
mod staging;
mod support;
mod versions;
