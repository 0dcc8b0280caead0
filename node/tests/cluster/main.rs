//! Tests of whole clusters of real `conclave` processes. They need only loopback and a temporary directory.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod backup;
mod backup_store;
mod certificates;
mod client;
mod conditional_writes;
mod console;
mod destroy;
mod everyday;
mod exposure_marks;
mod failover;
mod filters;
mod fixture;
mod followers;
mod grammar;
mod import;
mod joining;
mod key_rotation;
mod large_changes;
mod lease_job;
mod lifecycle;
mod login;
mod lost_changes;
mod manual;
mod operations;
mod output;
mod past;
mod production;
mod readiness;
mod recovery;
mod reports;
mod request_webhooks;
mod retries;
mod review;
mod run_command;
mod secret_folders;
mod secret_input;
mod settings;
mod site_operations;
mod status;
mod temporary_access;
mod undo;
mod users;
mod vault_kv;
mod watch;
