//! The JSON bodies with which an edge calls a member.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// Replaces the token of a seed with the key of the machine.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EdgeJoin {
    /// The SHA-256 digest of the key, in hexadecimal.
    pub key_digest: String,
}

/// A certificate with which an edge serves its clients.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EdgeCertificate {
    /// The certificate and its intermediates, as PEM.
    pub chain: String,
    /// Its private key, as PEM.
    pub key: SecretText,
    /// The cluster's root certificates, as PEM.
    pub roots: String,
}

/// The status of an edge, and its next audit records.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct EdgeReport {
    /// Its status.
    pub status: EdgeStatus,
    /// The number of the first record.
    #[serde(default)]
    pub first: u64,
    /// The number of records before it that the edge has lost.
    #[serde(default)]
    pub lost: u64,
    /// Consecutive records, compressed as in the log, in Base64; null if there are none.
    #[serde(default)]
    pub records: Option<String>,
}

/// What an edge says about itself. Its texts are untrusted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EdgeStatus {
    /// The time since its copy was last known to be current, in milliseconds; null if it has no such copy.
    pub lag_ms: Option<u64>,
    /// The number of its audit records that are not in the audit chain yet.
    pub audit_waiting: u64,
    /// The version of its program.
    pub version: String,
    /// What it needs an operator for, if anything.
    pub problem: Option<String>,
}

/// The response to a report.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, JsonSchema)]
pub struct EdgeReceipt {
    /// The number of the edge's last record in the audit chain.
    pub last: u64,
}
