//! Audit records about the cluster itself, and the export, expiry and archives of the audit chain.

pub(crate) mod archive;
pub mod events;
pub(crate) mod expiry;
pub(crate) mod failure;
pub mod refusals;
#[cfg(test)]
pub(crate) mod test_state;

pub use conclave_admin::audit::{export, export_files, keys, page};
