//! LDAP directories: connections, a pool of them, and searches.

pub(crate) mod client;
pub(crate) mod connection;
pub(crate) mod dn;
pub(crate) mod pool;
mod ranged_attributes;
