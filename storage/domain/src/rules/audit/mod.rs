//! Extending and trimming the audit chain.

pub(crate) mod decide;
