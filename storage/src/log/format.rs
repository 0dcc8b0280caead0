//! Keys and values of the log database.

use std::ops::Range;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;

use crate::error::StorageError;
use crate::util::encoding::{Reader, len_u32, put_bytes, put_checksum, verify_checksum};

const VERSION: u8 = 1;

// Keys of the log database. All values end with a CRC-32C.
// b"\x01"                   vote:      version | votes saved (u64) | vote
pub(super) const VOTE: &[u8] = &[0x01];
// b"\x02"                   purge:     version | index (u64) | digest (16) | log id
pub(super) const PURGE: &[u8] = &[0x02];
// b"\x03"                   committed: version | log id
pub(super) const COMMITTED: &[u8] = &[0x03];
// b"\x04" | node id (u64)   last known disk state of a peer: see marker::DiskState
pub(super) const PEER: u8 = 0x04;
pub(super) const PEERS_END: &[u8] = &[0x05];
// b"\x06"                   synced:    see crate::log::synced_mark; read from the write-ahead log only
pub(super) const SYNCED: &[u8] = &[0x06];
// b"\x07"                   timeline:  version | Raft's record of timelines
const TIMELINE: &[u8] = &[0x07];
// b"\x08"                   fencing:   version | Raft's evidence for and against fences
const FENCING: &[u8] = &[0x08];
// b"\x09" | index (u64)     size mark: version | bytes of the entries since the previous mark (u64)
pub(super) const SIZE_MARK: u8 = 0x09;
pub(super) const SIZE_MARKS_END: &[u8] = &[0x0a];
// b"\x0b"                   terms:     version | Raft's record of the terms of purged entries
const PURGED_TERMS: &[u8] = &[0x0b];
// b"\x0c"                   conflict:  version | Raft's record of a conflict with the log of the majority
const CONFLICT: &[u8] = &[0x0c];
// b"\x10" | index (u64)     record:    version | crc32c of index and what follows | digest of the
//                                      previous record (16) | log id (u32 length) | payload
pub(super) const RECORD: u8 = 0x10;
pub(super) const RECORDS_END: &[u8] = &[0x11];

/// The records that Raft keeps beside the entries. Their content is opaque here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogMetadata {
    /// Which timeline this node belongs to.
    Timeline,
    /// What this node knows about the fencing of timelines and clusters.
    Fencing,
    /// Where the terms of the purged entries began.
    PurgedTerms,
    /// Whether this node has committed entries that the majority lacks.
    Conflict,
}

impl LogMetadata {
    pub(super) const fn key(self) -> &'static [u8] {
        match self {
            Self::Timeline => TIMELINE,
            Self::Fencing => FENCING,
            Self::PurgedTerms => PURGED_TERMS,
            Self::Conflict => CONFLICT,
        }
    }

    /// How an error names the record.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Timeline => "the timeline record",
            Self::Fencing => "the fencing record",
            Self::PurgedTerms => "the record of purged terms",
            Self::Conflict => "the conflict record",
        }
    }
}

/// First bytes of the SHA-256 of a stored record.
pub(super) type RecordDigest = [u8; 16];

/// One entry of the log. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// Its log index.
    pub index: u64,
    /// Raft's log id, opaque here.
    pub log_id: Bytes,
    /// The entry, opaque here.
    pub payload: Bytes,
}

impl LogRecord {
    pub(super) fn bytes(&self) -> usize {
        self.log_id.len() + self.payload.len()
    }
}

/// The last saved vote.
#[derive(Default)]
pub(super) struct SavedVote {
    /// Raft's vote, opaque here; `None` if there is none yet.
    pub(super) vote: Option<Bytes>,
    /// Number of votes saved so far.
    pub(super) count: u64,
}

impl SavedVote {
    pub(super) fn encode(vote: &[u8], count: u64) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&count.to_be_bytes());
        out.extend_from_slice(vote);
        put_checksum(&mut out);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        const WHAT: &str = "the saved vote";
        let mut reader = Reader::new(verify_checksum(bytes, WHAT)?, WHAT);
        reader.version(VERSION)?;
        let count = reader.u64()?;
        Ok(Self { vote: Some(Bytes::copy_from_slice(reader.into_rest())), count })
    }
}

/// The last purged entry.
pub(super) struct PurgeMark {
    pub(super) index: u64,
    pub(super) digest: RecordDigest,
    pub(super) log_id: Bytes,
}

impl PurgeMark {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.extend_from_slice(&self.index.to_be_bytes());
        out.extend_from_slice(&self.digest);
        out.extend_from_slice(&self.log_id);
        put_checksum(&mut out);
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        const WHAT: &str = "the log's purge mark";
        let mut reader = Reader::new(verify_checksum(bytes, WHAT)?, WHAT);
        reader.version(VERSION)?;
        let (index, digest) = (reader.u64()?, reader.array()?);
        Ok(Self { index, digest, log_id: Bytes::copy_from_slice(reader.into_rest()) })
    }
}

pub(super) fn encode_opaque(value: &[u8]) -> Vec<u8> {
    let mut out = vec![VERSION];
    out.extend_from_slice(value);
    put_checksum(&mut out);
    out
}

pub(super) fn decode_opaque(bytes: &[u8], what: &'static str) -> Result<Bytes, StorageError> {
    let mut reader = Reader::new(verify_checksum(bytes, what)?, what);
    reader.version(VERSION)?;
    Ok(Bytes::copy_from_slice(reader.into_rest()))
}

pub(super) fn key_of(table: u8, number: u64) -> [u8; 9] {
    let mut key = [table; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

pub(super) fn index_of(key: &[u8]) -> Result<u64, StorageError> {
    let number = key.get(1..).and_then(|bytes| bytes.try_into().ok());
    number
        .map(u64::from_be_bytes)
        .ok_or_else(|| StorageError::corrupt("the log", "a key has the wrong length"))
}

pub(super) fn digest_of(bytes: &[u8]) -> RecordDigest {
    let mut first = RecordDigest::default();
    first.copy_from_slice(&digest(&SHA256, bytes).as_ref()[..16]);
    first
}

const CHECKSUM: Range<usize> = 1..5;

pub(super) fn encode_record(out: &mut Vec<u8>, record: &LogRecord, previous: &RecordDigest) {
    let start = out.len();
    out.reserve(25 + record.bytes());
    out.push(VERSION);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(previous);
    put_bytes(out, &record.log_id);
    out.extend_from_slice(&record.payload);
    let sum = record_checksum(record.index, &out[start + CHECKSUM.end..]);
    out[start + CHECKSUM.start..start + CHECKSUM.end].copy_from_slice(&sum.to_be_bytes());
    debug_assert!(len_u32(out.len() - start) < u32::MAX);
}

fn record_checksum(index: u64, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&index.to_be_bytes()), body)
}

pub(super) fn decode_record(
    index: u64,
    value: &[u8],
) -> Result<(LogRecord, RecordDigest), StorageError> {
    const WHAT: &str = "a log entry";
    let mut reader = Reader::new(value, WHAT);
    reader.version(VERSION)?;
    let sum = reader.u32()?;
    if record_checksum(index, &value[CHECKSUM.end..]) != sum {
        let detail = "its checksum does not match";
        return Err(StorageError::corrupt(format!("log entry {index}"), detail));
    }
    let previous = reader.array()?;
    let log_id = Bytes::copy_from_slice(reader.bytes()?);
    let payload = Bytes::copy_from_slice(reader.into_rest());
    Ok((LogRecord { index, log_id, payload }, previous))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::encoding::hex;

    fn record() -> LogRecord {
        LogRecord { index: 258, log_id: Bytes::from("id"), payload: Bytes::from("payload") }
    }

    #[test]
    fn log_record_encoding_is_stable() {
        let mut bytes = Vec::new();
        encode_record(&mut bytes, &record(), &[0xab; 16]);
        assert_eq!(
            hex(&bytes),
            "01a734774cabababababababababababababababab0000000269647061796c6f6164"
        );
        assert_eq!(decode_record(258, &bytes).unwrap(), (record(), [0xab; 16]));
        assert_eq!(hex(&digest_of(&bytes)), "ca2a42a96f7052990f8f74e76deaf970");
        assert_eq!(hex(&key_of(RECORD, 258)), "100000000000000102");
    }

    #[test]
    fn damaged_moved_or_newer_log_record_is_refused() {
        let mut bytes = Vec::new();
        encode_record(&mut bytes, &record(), &[0xab; 16]);
        assert!(matches!(decode_record(259, &bytes), Err(StorageError::Corrupt { .. })));
        for at in 1..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert!(
                matches!(decode_record(258, &damaged), Err(StorageError::Corrupt { .. })),
                "{at}"
            );
        }
        for len in 0..bytes.len() {
            assert!(decode_record(258, &bytes[..len]).is_err());
        }
        bytes[0] = VERSION + 1;
        assert!(matches!(decode_record(258, &bytes), Err(StorageError::TooNew { .. })));
    }
}
