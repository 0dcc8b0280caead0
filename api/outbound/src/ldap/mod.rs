//! LDAP directories: connections, a pool of them, and searches.

pub mod client;
pub mod connection;
pub mod dn;
pub mod pool;
mod ranged_attributes;
