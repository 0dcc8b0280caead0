//! The request handlers: a directory for each resource, a file for each operation. The table of
//! routes is in [`crate::router`].

pub(crate) mod access;
pub(crate) mod accounts;
pub(crate) mod acme;
pub(crate) mod audit;
pub(crate) mod authn;
pub(crate) mod ca;
pub(crate) mod certificates;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod connect;
pub(crate) mod console;
pub(crate) mod diff;
pub(crate) mod events;
pub(crate) mod folders;
pub(crate) mod host_factories;
pub(crate) mod identities;
pub(crate) mod issuers;
pub(crate) mod journal;
pub(crate) mod ldap_sync;
pub(crate) mod leases;
pub(crate) mod operations;
mod past;
pub(crate) mod policies;
pub(crate) mod public_keys;
pub(crate) mod requests;
pub(crate) mod resources;
pub(crate) mod roles;
pub(crate) mod secret_ids;
pub(crate) mod secrets;
pub(crate) mod seeds;
pub(crate) mod spiffe;
pub(crate) mod status;
pub(crate) mod undo;
pub(crate) mod users;
pub(crate) mod v2;
pub(crate) mod vault;
