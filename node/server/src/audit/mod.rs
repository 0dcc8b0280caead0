//! Audit records about the cluster itself, and the export, expiry and archives of the audit chain.

pub(crate) mod archive;
pub mod events;
pub(crate) mod expiry;
pub mod export;
pub mod export_files;
pub mod keys;
pub mod page;
pub mod refusals;
