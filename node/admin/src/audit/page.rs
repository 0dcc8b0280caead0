//! A page of the audit chain, with its hashes and keys decoded.

use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::audit::{AuditHead, AuditRecord};
use conclave_domain::model::records::Digest;
use conclave_domain::types::digest::{hex, unhex};
use conclave_operations::audit::{AuditResponse, AuditResponseRecord};

use super::keys::AuditKeys;

/// A page of the audit chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditPage {
    /// The cluster.
    pub cluster_id: String,
    /// The keys that sign its checkpoints.
    pub keys: AuditKeys,
    /// The first and last record of the chain.
    pub head: AuditHead,
    /// A new signed checkpoint for the head, as text.
    pub end: String,
    /// Records with their numbers, in order; empty at the end of the chain.
    pub records: Vec<(u64, AuditRecord)>,
}

impl From<AuditPage> for AuditResponse {
    fn from(page: AuditPage) -> Self {
        let line = |(number, record): (u64, AuditRecord)| AuditResponseRecord {
            number,
            node: record.node,
            sequence: record.sequence,
            hash: hex(&record.hash.0),
            text: record.text,
        };
        Self {
            cluster_id: page.cluster_id,
            key: hex(&page.keys.current),
            previous_keys: page.keys.previous,
            first: page.head.first,
            base: hex(&page.head.base.0),
            last: page.head.last,
            hash: hex(&page.head.hash.0),
            checkpointed: page.head.last_checkpointed,
            end: page.end,
            records: page.records.into_iter().map(line).collect(),
        }
    }
}

impl TryFrom<AuditResponse> for AuditPage {
    type Error = Failure;

    fn try_from(answer: AuditResponse) -> Result<Self, Failure> {
        let invalid_hash = || Failure::new(Exit::Failed, "the node sent an invalid hash");
        let digest = |text: &str| unhex(text).map(Digest).ok_or_else(invalid_hash);
        let record = |line: AuditResponseRecord| -> Result<(u64, AuditRecord), Failure> {
            let hash = digest(&line.hash)?;
            let (node, sequence) = (line.node, line.sequence);
            Ok((line.number, AuditRecord { node, sequence, text: line.text, hash }))
        };
        Ok(Self {
            cluster_id: answer.cluster_id,
            keys: AuditKeys {
                current: unhex(&answer.key).ok_or_else(invalid_hash)?,
                previous: answer.previous_keys,
            },
            head: AuditHead {
                first: answer.first,
                base: digest(&answer.base)?,
                last: answer.last,
                hash: digest(&answer.hash)?,
                last_checkpointed: answer.checkpointed,
            },
            end: answer.end,
            records: answer.records.into_iter().map(record).collect::<Result<_, Failure>>()?,
        })
    }
}
