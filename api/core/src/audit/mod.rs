//! Audit: one record for every decision, including refusals, written before the response is sent.
//!
//! A [`Record`] has two texts: an RFC 5424 line with Conjur's structured data, for collectors, and
//! JSON, which is what the [`Spool`] keeps until it is in the cluster's audit chain
//! (`conclave_domain::model::audit`). Audit is not logging: see `tracing` for that.

pub mod filter;
mod job;
mod record;
mod spool;
mod spool_reader;
mod stored_record;
mod syslog;

pub use conclave_api_types::event_types;
pub use job::with_audit;
pub use record::{Outcome, Record, Severity, is_foreign, shortened};
pub use spool::{Durability, Spool, SpoolError, SpoolStatus};
pub use spool_reader::{SpoolBatch, SpoolReader};
pub use stored_record::{syslog_gap_line, syslog_line};

pub use record::AuditEvent;
pub use stored_record::{RECEIVED_BY, REPORTED_BY, StoredRecord};
