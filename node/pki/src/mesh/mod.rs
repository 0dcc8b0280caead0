//! The CA of the service mesh. [`settings`] are those of Consul's API, [`config`] reads the stored ones, and
//! [`change`] replaces them. The key is in the state ([`root`]) or in a Vault ([`vault`]).

pub(crate) mod change;
pub(crate) mod config;
pub(crate) mod jobs;
mod rate_limit;
mod retired;
mod root;
pub mod settings;
mod vault;
