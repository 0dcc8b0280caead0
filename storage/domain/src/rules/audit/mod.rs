//! Extending and trimming the audit chain.

mod decide;
mod effects;

pub(crate) use self::decide::job_records;
