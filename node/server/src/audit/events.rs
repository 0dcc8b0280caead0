//! Audit records of changes to the cluster itself, such as joins, removals and leadership
//! transfers. Records of client requests are written by the HTTP API.

use conclave_api_core::audit::{Outcome, Record, Severity};
use conclave_common::exit::Failure;
use conclave_control::{Change, Control};
use conclave_domain::model::command::Command;
use conclave_domain::types::time::Timestamp;

/// Something that was done to the cluster, or refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterAuditEvent {
    /// What was done, in one word.
    pub operation: &'static str,
    /// What it was done to: names and values.
    pub subject: Vec<(&'static str, String)>,
    /// The address of the caller; empty for local operators and for the node itself.
    pub client_ip: String,
    /// What happened, as a sentence.
    pub message: String,
    /// Why it failed, if it did.
    pub error: Option<String>,
}

impl ClusterAuditEvent {
    /// The audit record of an event at that time.
    pub fn into_record(self, at: Timestamp) -> Record {
        let (outcome, severity, message) = match self.error {
            None => (Outcome::Success, Severity::Notice, self.message),
            Some(error) => {
                (Outcome::Failure, Severity::Warning, format!("{}: {error}", self.message))
            }
        };
        Record {
            at,
            request_id: std::process::id().to_string(),
            message_id: "cluster",
            operation: self.operation.into(),
            outcome,
            severity,
            user: None,
            authenticator: None,
            service: None,
            subject: self.subject.into_iter().map(|(name, value)| (name.into(), value)).collect(),
            client_ip: self.client_ip,
            policy: None,
            message,
        }
    }
}

/// Writes an audit record to this node's spool. If that fails, client requests stop and `/health`
/// says why, but the change to the cluster stands.
pub async fn record(control: &Control, event: ClusterAuditEvent) {
    let record = record_of(control, event);
    log(&record);
    control.audit(&[record]).await;
}

/// Commits a command together with its audit record, or else records the failure. Returns the log index.
pub async fn commit(
    control: &Control,
    command: Command,
    event: ClusterAuditEvent,
) -> Result<u64, Failure> {
    let success = record_of(control, event.clone());
    match control.commit(Change::from(command).audited(vec![success.clone()])).await {
        Ok((index, _)) => {
            log(&success);
            Ok(index)
        }
        Err(error) => {
            record(control, ClusterAuditEvent { error: Some(error.to_string()), ..event }).await;
            Err(error.into())
        }
    }
}

pub(crate) fn record_of(control: &Control, event: ClusterAuditEvent) -> Record {
    Record { request_id: control.process_id().to_string(), ..event.into_record(control.now()) }
}

pub(crate) fn log(record: &Record) {
    let failed = (record.outcome == Outcome::Failure).then_some(true);
    tracing::info!(
        operation = &*record.operation,
        failed,
        message = record.message,
        "cluster.deed"
    );
}
