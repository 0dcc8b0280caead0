//! Tests of the domain through its public interface.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod apply;
mod audited_jobs;
mod certificates;
mod declared_cas;
mod edges;
mod folder_writes;
#[path = "../support/founding.rs"]
mod founding;
mod golden;
mod key_rotation;
mod periodic_tokens;
mod properties;
mod revocations;
mod service_ca;
mod sites;
#[path = "../support/mod.rs"]
mod support;
