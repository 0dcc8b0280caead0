//! LDAP directories: connections, a pool of them, and searches.

pub mod client;
pub mod connection;
pub mod dn;
mod groups;
mod password_policy;
pub mod pool;
mod ranged_attributes;
mod search_user;
