//! The rules of Conclave as pure code: the state, permissions, and what each command does. This crate must
//! not know about time sources, randomness, files, sockets, the database, HTTP, or the syntax of policies.
//!
//! Read it in this order: [`id`] and [`records`] (the rows), [`state`] (the rows in memory), [`rbac`] and [`folder`]
//! (permissions), [`command`], [`decide`] (from a command to events), [`event`], and [`evolve`] (from an event
//! to writes). [`cluster_ca`] has the rows of the cluster's own certificates, and [`pki`] those of the CAs
//! for services. [`journal`] records policy changes and undoes them. [`kv`] groups variables into paths for
//! Vault's clients, and [`lease`] tracks temporary database users. [`stage`] spreads a large change over several entries.
//!
//! Invariants: `decide` and `evolve` depend only on their arguments, so every node that applies the
//! same log has the same state; a rejected command changes nothing; permissions are checked again
//! here, even if the HTTP API has already checked them.

pub mod access;
pub mod access_change;
pub mod access_request;
pub mod access_request_types;
pub mod audit;
pub mod budget;
pub mod ca_policy;
pub mod cluster_ca;
pub mod cluster_types;
pub mod codec;
pub mod command;
pub mod decide;
pub mod derived;
pub mod digest;
pub mod duration;
pub mod effect;
pub mod event;
pub mod evolve;
pub mod factor;
pub mod feature_level;
pub mod folder;
pub mod folder_scope;
pub mod folder_write;
pub mod host_factory;
pub mod id;
mod incarnation;
pub mod issuer;
pub mod journal;
pub mod journal_types;
pub mod keys;
pub mod kv;
pub mod kv_types;
pub mod lease;
pub mod lease_types;
pub mod login_revocation;
pub mod mfa;
pub mod nesting;
pub mod outcome;
mod persistent;
pub mod pki;
pub mod rbac;
pub mod records;
pub mod recovery_set;
pub mod retention_time;
mod sealed;
pub mod secret_id;
pub mod secret_id_types;
pub mod site_types;
pub mod spelling;
pub mod stage;
pub mod stage_types;
pub mod state;
mod subject;
pub mod text;
pub mod time;
pub mod user;
pub mod user_types;

#[doc(hidden)]
pub use cluster_ca as certificates;

/// The former path of [`pki`] and [`ca_policy`].
#[doc(hidden)]
pub mod service_ca {
    pub use crate::ca_policy::*;
    pub use crate::pki::*;
}
