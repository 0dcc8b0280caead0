//! A page of the audit chain, as `conclave audit verify` and `audit export` read it.

use conclave_domain::types::digest::hex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A page of the audit chain. Hashes and keys are in hexadecimal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditResponse {
    /// The cluster.
    pub cluster_id: String,
    /// The public key that signs new checkpoints.
    pub key: String,
    /// The keys that signed earlier ones.
    #[serde(default)]
    pub previous_keys: Vec<PreviousAuditKey>,
    /// The number of the first record in the chain.
    pub first: u64,
    /// The hash before that record.
    pub base: String,
    /// The number of the last record.
    pub last: u64,
    /// Its hash.
    pub hash: String,
    /// The last record that a checkpoint covers.
    pub checkpointed: u64,
    /// A new signed checkpoint for the last record.
    pub end: String,
    /// In order; empty at the end of the chain.
    pub records: Vec<AuditResponseRecord>,
}

/// A record of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditResponseRecord {
    /// Its number in the chain.
    pub number: u64,
    /// The node that wrote it.
    pub node: u64,
    /// Its number on that node.
    pub sequence: u64,
    /// The hash of the chain up to it.
    pub hash: String,
    /// The record.
    pub text: String,
}

/// An audit key that has been replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreviousAuditKey {
    /// The public key in hexadecimal.
    pub key: String,
    /// The last record that it may sign.
    pub last: u64,
}

impl PreviousAuditKey {
    /// A key that was replaced after record `last`.
    pub fn new(key: &[u8; 32], last: u64) -> Self {
        Self { key: hex(key), last }
    }
}
