//! Tests of whole clusters of real `conclave` processes. They need only loopback and a temporary directory.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod backup;
mod backup_store;
mod certificates;
mod console;
mod everyday;
mod failover;
mod fixture;
mod followers;
mod import;
mod joining;
mod key_rotation;
mod login;
mod manual;
mod output;
mod readiness;
mod reports;
mod retries;
mod status;
