//! The admin interface of a running node: a Unix socket in its data directory, accessible only to its owner.
//! [`client`] sends the operations of [`conclave_operations`], `socket` receives them, and [`crate::operations`]
//! carries them out.

pub mod protocol;
pub(crate) mod socket;

pub use conclave_admin::{client, level_hold, refusal};
pub use conclave_operations::{cluster_history, exposure, health, lost, sites};
