//! Vault's key-value API.

mod fixture;
mod metadata;
mod reads;
mod routing;
mod writes;
