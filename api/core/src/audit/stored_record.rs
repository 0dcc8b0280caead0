//! Reads records back from the audit chain, and writes them as RFC 5424 lines for external
//! collectors.

use std::fmt;

use conclave_domain::model::audit::{AuditCheckpoint, AuditRecord};
use conclave_domain::types::id::AccountName;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};

use crate::audit::syslog::SyslogFields;
use crate::wire::time;

/// Syslog priority (facility and severity) of lines that the chain itself produces.
const GAP_PRIORITY: u8 = 84;
const CHECKPOINT_PRIORITY: u8 = 85;

/// The subject that has the host of the edge that made a record. It is reliable only if the record's source is an edge.
pub const REPORTED_BY: &str = "reported_by";
/// The subject that has the name of the member to which the edge sent such a record.
pub const RECEIVED_BY: &str = "received_by";

/// One decision, as a node recorded it.
#[derive(Debug, Clone, Deserialize)]
pub struct StoredRecord {
    /// The time, in ISO 8601.
    pub at: String,
    /// The ID of the request.
    pub request_id: String,
    /// The syslog priority: facility and severity.
    pub priority: u8,
    /// The syslog message ID.
    pub msgid: String,
    /// What was attempted.
    pub operation: String,
    /// Whether it succeeded.
    pub result: String,
    /// The role that acted.
    pub user: Option<String>,
    /// The authenticator of a login.
    pub authenticator: Option<String>,
    /// The webservice of that authenticator.
    pub service: Option<String>,
    /// What the operation concerns, as names and values.
    #[serde(deserialize_with = "pairs")]
    pub subject: Vec<(String, String)>,
    /// The address of the client.
    pub client_ip: String,
    /// The policy, for a policy load.
    pub policy: Option<StoredPolicy>,
    /// The message for people.
    pub message: String,
}

/// The policy that a change belongs to.
#[derive(Debug, Clone, Deserialize)]
pub struct StoredPolicy {
    pub id: String,
    pub version: u32,
}

#[derive(Deserialize)]
struct StoredGap {
    gap: GapRange,
}

#[derive(Deserialize)]
struct GapRange {
    from: u64,
    to: u64,
}

impl StoredRecord {
    /// Parses a record; `None` for a gap, a checkpoint, or an unknown format.
    pub fn from_text(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// The first subject of this name.
    pub fn field(&self, wanted: &str) -> Option<&str> {
        self.subject.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    /// Whether the caller or the subject belongs to the account.
    pub fn concerns(&self, account: &AccountName) -> bool {
        let subjects = self.subject.iter().map(|(name, value)| (&**name, &**value));
        super::record::names_account(self.user.as_deref(), subjects, account)
    }

    fn fields(&self) -> SyslogFields<'_> {
        let policy = self.policy.as_ref();
        SyslogFields {
            priority: self.priority,
            at: self.at.as_str().into(),
            host: "-",
            request_id: &self.request_id,
            message_id: &self.msgid,
            subject: self.subject.iter().map(|(name, value)| (&**name, &**value)).collect(),
            user: self.user.as_deref(),
            authenticator: self.authenticator.as_deref(),
            service: self.service.as_deref(),
            client_ip: &self.client_ip,
            result: &self.result,
            operation: &self.operation,
            policy: policy.map(|policy| (&*policy.id, policy.version)),
            message: &self.message,
            ..SyslogFields::default()
        }
    }
}

/// The RFC 5424 line of a record in the chain. Its last structured data element has the node,
/// sequence number and position in the chain, so that collectors can detect duplicates.
pub fn syslog_line(host: &str, number: u64, record: &AuditRecord) -> String {
    let (node, sequence) = record.origin();
    let chain_position = Some((node, sequence, number));
    if let Some(stored) = StoredRecord::from_text(&record.text) {
        return SyslogFields { host, chain_position, ..stored.fields() }.to_line();
    }
    let (priority, at, message_id, message) = if let Ok(StoredGap { gap }) =
        serde_json::from_str(&record.text)
    {
        let text = format!("Node {} has lost its audit records {} to {}", node, gap.from, gap.to);
        (GAP_PRIORITY, String::new(), "audit-gap", text)
    } else {
        let checkpoint = AuditCheckpoint::from_text(&record.text);
        let at = checkpoint.map_or_default(|checkpoint| time::milliseconds(checkpoint.at));
        (CHECKPOINT_PRIORITY, at, "audit-checkpoint", record.text.clone())
    };
    SyslogFields {
        priority,
        at: at.into(),
        host,
        message_id,
        chain_position,
        message: &message,
        ..SyslogFields::default()
    }
    .to_line()
}

/// The line that replaces records which were trimmed from the chain, or lost, before they were sent.
pub fn syslog_gap_line(host: &str, from: u64, to: u64, fate: &str) -> String {
    let message = format!(
        "Records {from} to {to} of the audit chain were {fate} before they could be forwarded"
    );
    let (priority, message_id) = (GAP_PRIORITY, "audit-gap");
    SyslogFields { priority, host, message_id, message: &message, ..SyslogFields::default() }
        .to_line()
}

/// The members of a JSON object in their original order.
fn pairs<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(String, String)>, D::Error> {
    struct Pairs;
    impl<'de> Visitor<'de> for Pairs {
        type Value = Vec<(String, String)>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object with string values")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut pairs = Vec::new();
            while let Some(pair) = map.next_entry()? {
                pairs.push(pair);
            }
            Ok(pairs)
        }
    }
    deserializer.deserialize_map(Pairs)
}

#[cfg(test)]
mod tests {
    use conclave_domain::model::audit::gap_text;
    use conclave_domain::model::records::Digest;
    use conclave_domain::types::time::Timestamp;

    use super::super::{Outcome, Record, Severity};
    use super::*;

    fn chained(text: String) -> AuditRecord {
        AuditRecord { node: 7, sequence: 17, text, hash: Digest([0; 32]) }
    }

    #[test]
    fn chained_record_line_adds_node_sequence_and_number() {
        let record = Record {
            at: Timestamp(0),
            request_id: "rid".into(),
            message_id: "authn",
            operation: "authenticate".into(),
            outcome: Outcome::Success,
            severity: Severity::Info,
            user: Some("a:user:u".into()),
            authenticator: Some("authn".into()),
            service: None,
            subject: vec![("role".into(), "a:user:\"z\"".into()), ("also".into(), "b".into())],
            client_ip: "::1".into(),
            policy: Some(("a:policy:root".into(), 3)),
            message: "done\n<86>1".into(),
        };
        let text = serde_json::to_string(&record).unwrap();
        let own = record.to_rfc5424();
        let (head, message) = own.split_once(" done").unwrap();
        let head = head.replacen(" - ", " n1 ", 1);
        let meta = "[meta@43868 node=\"7\" sequence=\"17\" number=\"42\"]";
        let line = syslog_line("n1", 42, &chained(text));
        assert_eq!(line, format!("{head}{meta} done{message}"));
    }

    #[test]
    fn gaps_and_checkpoints_become_syslog_lines() {
        assert_eq!(
            syslog_line("n1", 42, &chained(gap_text(7, 3, 17))),
            "<84>1 - n1 conjur - audit-gap [meta@43868 node=\"7\" sequence=\"17\" number=\"42\"] \
             Node 7 has lost its audit records 3 to 17"
        );
        let checkpoint = AuditCheckpoint {
            number: 41,
            hash: Digest([1; 32]),
            at: Timestamp(1),
            key: [2; 32],
            signature: [3; 64],
        };
        let line = syslog_line("n1", 42, &chained(checkpoint.to_text()));
        assert!(line.starts_with("<85>1 1970-01-01T00:00:00.001Z n1 conjur - audit-checkpoint ["));
        assert!(line.ends_with(&format!("] {}", checkpoint.to_text())));
        assert!(
            syslog_gap_line("n1", 1, 2, "pruned")
                .starts_with("<84>1 - n1 conjur - audit-gap - Records")
        );
    }
}
