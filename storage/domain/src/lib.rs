//! Domain logic of Conclave as pure code: no async, clock, randomness, files, sockets or database.
//!
//! Suggested reading order: [`id`] and [`time`], [`records`] (the rows of the state), [`state`]
//! (the state in memory and its queries), [`rbac`] (permissions), [`access`] and [`access_change`]
//! (why a role has one, and what a plan changes about that), [`command`] (requests in the
//! log), [`decide`] (command to events, or a rejection), [`event`], [`evolve`] (event to effects),
//! [`effect`] (writes), [`host_factory`] (hosts that enrol themselves), [`policy`] (policy text to
//! events), [`audit`] (the audit hash chain), [`service_ca`] (certificates for services). [`codec`] holds what the binary formats share,
//! [`text`] detects the encoding of text files.
//!
//! Invariants: `decide` and `evolve` depend only on their arguments, so every node that applies the
//! same log has the same state; a rejected command changes nothing; permissions are checked again
//! here, even if the HTTP API has already checked them.

pub mod access;
pub mod access_change;
pub mod audit;
pub mod budget;
pub mod certificates;
pub mod codec;
pub mod command;
pub mod decide;
pub mod digest;
pub mod duration;
pub mod effect;
pub mod event;
pub mod evolve;
pub mod feature_level;
pub mod host_factory;
pub mod id;
pub mod nesting;
pub mod outcome;
mod persistent;
pub mod policy;
pub mod rbac;
pub mod records;
mod sealed;
pub mod service_ca;
pub mod spelling;
pub mod state;
pub mod text;
pub mod time;
