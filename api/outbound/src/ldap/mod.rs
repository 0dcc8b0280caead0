//! LDAP directories: connections, a pool of them, and searches.

pub mod account;
pub mod binding;
pub mod client;
pub mod connection;
pub mod dn;
pub mod entry;
mod filter;
mod groups;
mod kerberos_lockout;
pub mod lookup;
mod password_policy;
pub mod pool;
mod ranged_attributes;
mod search_user;
