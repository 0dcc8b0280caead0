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
mod execute;
mod former_paths;
pub mod journal;
pub mod model;
pub mod preview;
pub mod rules;
pub mod stage;
pub mod state;
pub mod types;

#[doc(hidden)]
pub use self::former_paths::*;
