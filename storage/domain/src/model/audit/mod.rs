//! The audit hash chain: the audit records of all nodes in one order, each hash covering the
//! previous.
//!
//! ```text
//! hash of record n = SHA-256(version (1) | hash of record n-1 | node (u64) | sequence (u64) | text)
//! ```
//! Integers are big-endian; the hash before the first record is 32 zero bytes. A record's text is
//! exactly what its node wrote to its spool; `sequence` is its number there. The chain itself
//! writes two kinds of record: a gap, where a node has lost records, and a checkpoint, where the
//! cluster has signed the hash of an earlier record.
//!
//! Invariant: the sequences of one node increase by one from record to record, except across a gap.
//! So each record is in the chain once, however often it is sent.

mod texts;

use std::collections::{BTreeMap, VecDeque};

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

pub use self::texts::{AuditTexts, BATCH_BYTES_MAX, BATCH_RECORDS_MAX, InvalidAuditTexts};
use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};

use crate::types::digest::{Digest, hex, unhex};
use crate::types::time::Timestamp;

/// Version of the hash and of gap and checkpoint texts.
const VERSION: u8 = 1;

/// Longest text of one record, in bytes.
pub const RECORD_BYTES_MAX: usize = 256 << 10;
/// Most records that one command deletes.
pub const TRIM_RECORDS_MAX: u64 = 4096;
/// Most records in a segment. One command can also delete a whole segment, because only its last hash is known if it is lost.
pub const SEGMENT_RECORDS_MAX: u64 = 1 << 14;
/// How many records a checkpoint may lag behind the end of the chain.
pub const CHECKPOINT_LAG_MAX: usize = 65_536;

/// Set in the `node` of records that a job's command brought into the chain with its change. They are
/// numbered by themselves, since the node's spool does not know them. Below 2^53, so that JSON keeps
/// the number exactly.
const JOB_RECORDS: u64 = 1 << 52;

/// The source of the first edge's records. No node has such a large ID.
pub const FIRST_EDGE_SOURCE: u64 = (1 << 51) + 1;
/// The highest sequence number that an edge can use.
pub const EDGE_SEQUENCE_MAX: u64 = 1 << 50;

/// Whether the `node` field of a record in the chain stands for an edge.
pub const fn is_edge_source(source: u64) -> bool {
    FIRST_EDGE_SOURCE <= source && source < JOB_RECORDS
}

/// The source of the records that this node's jobs append together with their changes.
pub const fn job_source(node: u64) -> u64 {
    node | JOB_RECORDS
}

/// The node behind the `node` field of a record in the chain.
pub const fn node_of_source(source: u64) -> u64 {
    source & !JOB_RECORDS
}

/// The first and last record of the chain, with their hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditHead {
    /// Number of the oldest record kept; one more than `last` when none is.
    pub first: u64,
    /// Hash of the record before it.
    pub base: Digest,
    /// Number of the newest record; 0 when there has been none.
    pub last: u64,
    /// Its hash.
    pub hash: Digest,
    /// Number of the newest record that a checkpoint in the chain covers.
    pub last_checkpointed: u64,
}

impl Default for AuditHead {
    fn default() -> Self {
        let zero = Digest([0; 32]);
        Self { first: 1, base: zero, last: 0, hash: zero, last_checkpointed: 0 }
    }
}

/// One record in the chain. Its key is its number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditRecord {
    /// The node that made it, or [`job_source`] of it; for a checkpoint, 0.
    pub node: u64,
    /// Its number in that node's spool, or among its jobs' records; for a checkpoint, 0.
    pub sequence: u64,
    /// What was written, a JSON object.
    pub text: String,
    /// Its hash.
    pub hash: Digest,
}

impl AuditRecord {
    /// The node and the number by which the record is shown. No two records have the same: numbers of
    /// jobs' records are above all numbers of a spool.
    pub fn origin(&self) -> (u64, u64) {
        let node = node_of_source(self.node);
        (node, if node == self.node { self.sequence } else { self.sequence | JOB_RECORDS })
    }
}

/// Records of one node that were appended together: one row, keyed by the number of the last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditBlock {
    /// The node that made them; for a checkpoint, 0.
    pub node: u64,
    /// Number of the first in that node's spool; for a checkpoint, 0.
    pub sequence: u64,
    /// Their hashes, in order.
    pub hashes: Vec<Digest>,
    /// Their texts, as many as there are hashes.
    pub texts: AuditTexts,
}

impl AuditBlock {
    /// The records, in order, each with its number. `last` is the number of the last.
    pub fn records(&self, last: u64) -> impl Iterator<Item = (u64, AuditRecord)> {
        let count = self.hashes.len() as u64;
        let numbers = (last.saturating_sub(count)..last).zip(self.sequence..);
        let texts = self.texts.iter().zip(&self.hashes);
        numbers.zip(texts).map(|((before, sequence), (text, hash))| {
            let text = text.to_owned();
            (before + 1, AuditRecord { node: self.node, sequence, text, hash: *hash })
        })
    }
}

/// A signature of the cluster over the hash of one record, which covers all records before it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditCheckpoint {
    /// The record's number.
    pub number: u64,
    /// Its hash.
    pub hash: Digest,
    /// When it was signed.
    pub at: Timestamp,
    /// Ed25519 public key.
    pub key: [u8; 32],
    /// Over [`AuditCheckpoint::signed_bytes`].
    #[serde(with = "crate::types::codec::bytes")]
    pub signature: [u8; 64],
}

impl AuditCheckpoint {
    /// The bytes that are signed.
    pub fn signed_bytes(number: u64, hash: &Digest, at: Timestamp) -> Vec<u8> {
        let mut bytes = b"conclave audit checkpoint 1".to_vec();
        bytes.extend_from_slice(&number.to_be_bytes());
        bytes.extend_from_slice(&hash.0);
        bytes.extend_from_slice(&at.0.to_be_bytes());
        bytes
    }

    /// The text of its record.
    pub fn to_text(&self) -> String {
        format!(
            "{{\"checkpoint\":{{\"version\":{VERSION},\"number\":{},\"hash\":\"{}\",\"at_ms\":{},\
             \"key\":\"{}\",\"signature\":\"{}\"}}}}",
            self.number,
            hex(&self.hash.0),
            self.at.0,
            hex(&self.key),
            hex(&self.signature)
        )
    }

    /// Parses the text of a checkpoint record; `None` for any other text.
    pub fn from_text(text: &str) -> Option<Self> {
        let rest = text.strip_prefix("{\"checkpoint\":{\"version\":1,\"number\":")?;
        let (number, rest) = rest.split_once(",\"hash\":\"")?;
        let (hash, rest) = rest.split_once("\",\"at_ms\":")?;
        let (at, rest) = rest.split_once(",\"key\":\"")?;
        let (key, rest) = rest.split_once("\",\"signature\":\"")?;
        let checkpoint = Self {
            number: number.parse().ok()?,
            hash: Digest(unhex(hash)?),
            at: Timestamp(at.parse().ok()?),
            key: unhex(key)?,
            signature: unhex(rest.strip_suffix("\"}}")?)?,
        };
        (checkpoint.to_text() == text).then_some(checkpoint)
    }
}

/// The text of a gap record: which records a node has lost.
pub fn gap_text(node: u64, from: u64, to: u64) -> String {
    format!("{{\"gap\":{{\"version\":{VERSION},\"node\":{node},\"from\":{from},\"to\":{to}}}}}")
}

/// Whether a text is that of a gap record.
pub fn is_gap(text: &str) -> bool {
    text.starts_with("{\"gap\":")
}

/// The hash of a record.
pub fn chain_hash(previous: &Digest, node: u64, sequence: u64, text: &str) -> Digest {
    let (node, sequence) = (node.to_be_bytes(), sequence.to_be_bytes());
    let input = [&[VERSION][..], &previous.0, &node, &sequence, text.as_bytes()].concat();
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, &input).as_ref());
    Digest(hash)
}

/// The first invalid record of a chain, and why it is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("record {number}: {reason}")]
pub struct AuditChainError {
    /// Number of the record.
    pub number: u64,
    /// What is wrong with it.
    pub reason: String,
}

/// Verifies a chain record by record and finds the first invalid one. Memory use does not depend on
/// the length of the chain.
#[derive(Debug, Clone)]
pub struct ChainVerifier {
    next_number: u64,
    hash: Digest,
    /// Last sequence of each node so far.
    last_sequences: BTreeMap<u64, u64>,
    /// Hashes of the last records, the newest last.
    recent_hashes: VecDeque<Digest>,
    gaps: u64,
    checkpoints: u64,
    last_checkpointed: u64,
}

impl ChainVerifier {
    /// Starts at record `first`; `base` is the hash of the record before it.
    pub fn new(first: u64, base: Digest) -> Self {
        Self {
            next_number: first,
            hash: base,
            last_sequences: BTreeMap::new(),
            recent_hashes: VecDeque::new(),
            gaps: 0,
            checkpoints: 0,
            last_checkpointed: first.saturating_sub(1),
        }
    }

    /// Number of the next record to verify.
    pub fn next_number(&self) -> u64 {
        self.next_number
    }

    /// Hash of the last verified record.
    pub fn hash(&self) -> Digest {
        self.hash
    }

    /// Number of gaps so far.
    pub fn gaps(&self) -> u64 {
        self.gaps
    }

    /// Number of checkpoints so far.
    pub fn checkpoints(&self) -> u64 {
        self.checkpoints
    }

    /// Number of the last record that a checkpoint covers so far.
    pub fn last_checkpointed(&self) -> u64 {
        self.last_checkpointed
    }

    /// Verifies the next record. `is_signature_valid` checks the signature of a checkpoint.
    ///
    /// # Errors
    /// [`AuditChainError`]; do not use the verifier after that.
    pub fn verify_next(
        &mut self,
        number: u64,
        record: &AuditRecord,
        is_signature_valid: impl FnOnce(&AuditCheckpoint) -> bool,
    ) -> Result<(), AuditChainError> {
        let broken = |reason: String| AuditChainError { number: self.next_number, reason };
        if number != self.next_number {
            return Err(broken(format!("missing; found record {number} instead")));
        }
        let hash = chain_hash(&self.hash, record.node, record.sequence, &record.text);
        if hash != record.hash {
            return Err(broken(
                "its hash does not match its content and the previous record".to_owned(),
            ));
        }
        let is_gap = is_gap(&record.text);
        if let Some(last) = self.last_sequences.get(&record.node).filter(|_| record.node != 0) {
            let follows = if is_gap {
                record.sequence > *last
            } else {
                Some(record.sequence) == last.checked_add(1)
            };
            if !follows {
                return Err(broken(format!(
                    "its sequence is {} of node {}, but the previous one was {last}",
                    record.sequence, record.node
                )));
            }
        }
        if record.node == 0 {
            let Some(checkpoint) = AuditCheckpoint::from_text(&record.text) else {
                return Err(broken("it belongs to no node and is not a checkpoint".to_owned()));
            };
            // Hashes before the first record given cannot be compared.
            let back = number.checked_sub(checkpoint.number.saturating_add(1));
            let back = back.and_then(|back| usize::try_from(back).ok());
            let at = back.and_then(|back| self.recent_hashes.len().checked_sub(back + 1));
            let differs = at.is_some_and(|at| self.recent_hashes[at] != checkpoint.hash);
            if back.is_none() || differs || !is_signature_valid(&checkpoint) {
                return Err(broken("its checkpoint does not match this chain".to_owned()));
            }
            self.checkpoints += 1;
            self.last_checkpointed = self.last_checkpointed.max(checkpoint.number);
        } else {
            self.last_sequences.insert(record.node, record.sequence);
        }
        self.gaps += u64::from(is_gap);
        self.recent_hashes.push_back(hash);
        if self.recent_hashes.len() > CHECKPOINT_LAG_MAX {
            self.recent_hashes.pop_front();
        }
        self.hash = hash;
        self.next_number = self.next_number.saturating_add(1);
        Ok(())
    }

    /// Checks that the chain ends where it should.
    ///
    /// # Errors
    /// [`AuditChainError`].
    pub fn finish(&self, last: u64, hash: &Digest) -> Result<(), AuditChainError> {
        if self.next_number <= last {
            let reason = format!("missing; the chain should end at record {last}");
            return Err(AuditChainError { number: self.next_number, reason });
        }
        if self.next_number > last.saturating_add(1) {
            let reason = format!("unexpected; the chain should end at record {last}");
            return Err(AuditChainError { number: last.saturating_add(1), reason });
        }
        if self.hash != *hash {
            let reason = "its hash is not the expected last hash of the chain".to_owned();
            return Err(AuditChainError { number: last, reason });
        }
        Ok(())
    }
}

/// Whether a checkpoint's signature is valid for the key in it. The caller must check whose key it is.
pub fn is_checkpoint_signed(checkpoint: &AuditCheckpoint) -> bool {
    let AuditCheckpoint { number, hash, at, key, signature } = checkpoint;
    let signed = AuditCheckpoint::signed_bytes(*number, hash, *at);
    UnparsedPublicKey::new(&ED25519, key).verify(&signed, signature).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chain_hash_matches_its_pinned_value() {
        let hash = chain_hash(&Digest([0; 32]), 7, 258, "{\"seq\":258}");
        assert_eq!(
            hex(&hash.0),
            "a1dd25065cd7653f0bee6f22fa49ef84f4db9c961b4a18c6064f2efcf8525fda"
        );
    }

    #[test]
    fn checkpoint_text_round_trips_and_altered_text_is_rejected() {
        let checkpoint = AuditCheckpoint {
            number: 300,
            hash: Digest([1; 32]),
            at: Timestamp(1_700_000_000_123),
            key: [2; 32],
            signature: [3; 64],
        };
        let text = checkpoint.to_text();
        assert_eq!(AuditCheckpoint::from_text(&text), Some(checkpoint));
        for end in 0..text.len() {
            assert_eq!(AuditCheckpoint::from_text(&text[..end]), None);
        }
        assert_eq!(AuditCheckpoint::from_text(&text.replace("300", "+300")), None);
    }
}
