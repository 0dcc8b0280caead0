//! Records of the audit trail.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The matching records from one section of the audit chain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChainPage {
    /// Whether the searched range may include records that retention has deleted. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_expired: bool,
    /// Whether a filter was interpreted as a folder and everything below it. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_folder: bool,
    /// The number of the newest record in the chain.
    pub last: u64,
    /// The value of `from` that continues the search, or null if the search is complete.
    pub next: Option<u64>,
    /// The records, oldest first.
    pub records: Vec<ChainRecord>,
}

/// An audit record as it is stored in the chain.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChainRecord {
    /// The position of the record in the chain.
    pub number: u64,
    /// The ID of the node that wrote the record.
    pub node: u64,
    /// The sequence number of the record on that node.
    pub sequence: u64,
    /// The SHA-256 hash that links the record to the previous one, in hexadecimal.
    pub hash: String,
    /// The record as a JSON document.
    pub text: String,
}

/// A page of audit records.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    /// Whether records in the searched range may have been lost or deleted. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_gaps: bool,
    /// The value of `before` that continues the search, or null if it is complete.
    pub next: Option<u64>,
    /// The records, newest first.
    pub records: Vec<AuditRecord>,
    /// The time of the oldest record that was examined.
    pub searched_back_to: String,
}

/// An audit record, with the fields of RFC 5424.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    /// Always `conjur`.
    pub appname: String,
    /// The syslog facility.
    pub facility: u8,
    /// The human-readable message.
    pub message: String,
    /// The event type, such as `fetch`.
    pub msgid: String,
    /// The ID of the request.
    pub procid: String,
    /// The structured data, by element and parameter.
    pub sdata: BTreeMap<String, BTreeMap<String, String>>,
    /// The syslog severity.
    pub severity: u8,
    /// The time of the event.
    pub timestamp: String,
}
