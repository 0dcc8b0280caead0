//! Tokens of Vault's API.

mod fixture;
mod leases;
mod lifetimes;
mod logins;
