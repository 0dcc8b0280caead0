//! Commits the change of a background job together with its audit records.

use conclave_domain::model::audit::{
    AuditTexts, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, RECORD_BYTES_MAX,
};
use conclave_domain::model::command::{Actor, Command, Envelope, codec};
use conclave_domain::model::feature_level;
use conclave_domain::model::records::RequestId;
use conclave_domain::types::time::Timestamp;
use conclave_storage::StateStore;

use super::record::Record;

/// Most batches in one command: readers of the state wait while they are hashed.
const BATCHES_MAX: usize = 8;
/// Most bytes of records and command: what fits into the log with room for the rest of the entry.
const COMMAND_BYTES_MAX: usize = conclave_raft::wire::COMMAND_BYTES_MAX - (64 << 10);

/// The command with its audit records: the log commits both or neither, so a leader that fails in
/// between loses neither. `node` is this node.
///
/// Also returns whether the records are in it. If not, because not all members support it yet or the
/// records are too large for the log, the caller writes them to the spool after the change.
pub fn with_audit(
    state: &StateStore,
    node: u64,
    records: &[Record],
    command: Command,
) -> (Command, bool) {
    if state.read(|view| view.state.feature_level()) < feature_level::AUDITED_JOBS {
        return (command, false);
    }
    let Some(records) = encode(records) else { return (command, false) };
    let body = Command::WithAudit { node, records, command: Box::new(command) };
    let (request_id, at) = (RequestId([0; 16]), Timestamp(0));
    let envelope = Envelope { request_id, actor: Actor::Node, at, client_ip: String::new(), body };
    let is_small_enough = codec::encode(&envelope).len() <= COMMAND_BYTES_MAX;
    if !is_small_enough && let Command::WithAudit { command, .. } = envelope.body {
        return (*command, false);
    }
    (envelope.body, true)
}

/// The records in batches that the chain accepts; `None` if they are too large.
fn encode(records: &[Record]) -> Option<Vec<AuditTexts>> {
    let mut batches = Vec::new();
    let (mut batch, mut bytes): (Vec<String>, _) = (Vec::new(), 0);
    let mut flush = |batch: &mut Vec<String>| {
        batches.push(AuditTexts::compressed(batch));
        batch.clear();
        batches.len() <= BATCHES_MAX
    };
    for record in records {
        let mut text = serde_json::to_string(record).ok()?;
        if text.len() > RECORD_BYTES_MAX {
            text = serde_json::to_string(&record.truncated()).ok()?;
        }
        if batch.len() == BATCH_RECORDS_MAX || bytes + text.len() > BATCH_BYTES_MAX {
            bytes = 0;
            if !flush(&mut batch) {
                return None;
            }
        }
        bytes += text.len();
        batch.push(text);
    }
    (batch.is_empty() || flush(&mut batch)).then_some(batches)
}

#[cfg(test)]
mod tests {
    use conclave_domain::types::digest::sha256;

    use super::*;
    use crate::audit::{Outcome, Severity};

    fn record(message: String) -> Record {
        Record {
            at: Timestamp(0),
            request_id: String::new(),
            message_id: "update",
            operation: "rotate".into(),
            outcome: Outcome::Success,
            severity: Severity::Info,
            user: None,
            authenticator: None,
            service: None,
            subject: Vec::new(),
            client_ip: String::new(),
            policy: None,
            message,
        }
    }

    #[test]
    fn records_are_split_into_batches_in_order() {
        let records: Vec<_> = (0..=2 * BATCH_RECORDS_MAX).map(|n| record(n.to_string())).collect();
        let batches = encode(&records).unwrap();
        assert_eq!(batches.iter().map(AuditTexts::len).collect::<Vec<_>>(), [1024, 1024, 1]);
        let mut texts = batches.iter().flat_map(AuditTexts::iter).enumerate();
        assert!(texts.all(|(n, text)| text.ends_with(&format!("\"message\":\"{n}\"}}"))));
        assert!(encode(&[]).unwrap().is_empty());
    }

    #[test]
    fn large_records_are_split_by_size_and_refused_beyond_the_limit() {
        let large = |count: u32| -> Vec<_> {
            // Digits of hashes compress to about half.
            let part = |n: u32| conclave_domain::types::digest::hex(&sha256(&n.to_be_bytes()));
            let text = |n: u32| (0..3000).map(|at| part(n * 3000 + at)).collect();
            (0..count).map(|n| record(text(n))).collect()
        };
        let batches = encode(&large(10)).unwrap();
        assert_eq!(batches.iter().map(AuditTexts::len).collect::<Vec<_>>(), [5, 5]);
        assert!(encode(&large(45)).is_none());
    }
}
