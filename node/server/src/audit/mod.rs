//! Audit records about the cluster itself, and the export format of the audit chain.

pub mod events;
pub mod export;
pub mod keys;
pub mod refusals;
