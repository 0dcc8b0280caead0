//! The commands for the certificates of services, and for their CAs.

pub mod acme;
pub mod cas;
pub mod certificates;
pub(crate) mod connect;
pub mod follow;
pub mod issue;
