//! The certificate authorities for services: the one of the service mesh ([`mesh`]), and those that policy declares.
//! This crate must not know about HTTP routes, Raft, or the cluster's own CA; it reaches its node through [`port`].
//!
//! The two kinds of CA differ in how they get their keys, and share everything else: `generation` publishes a new key,
//! `authority` opens and validates it, `issuing` signs with it, and `revocation` revokes. [`CaService`] offers this to
//! the HTTP API, and [`job`] does on the leader what `schedule` says is due.

mod authority;
mod cluster;
mod declared;
mod error;
pub mod expiry;
mod generation;
mod issuing;
pub mod job;
pub mod mesh;
pub mod metrics;
pub mod port;
mod revocation;
mod schedule;
mod service;

pub use declared::material::{BY_CLUSTER, BY_OUTSIDE};
pub use service::CaService;
