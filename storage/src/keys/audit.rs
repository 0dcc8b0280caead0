//! The rows of the compacted audit chain.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::layout::{Table, audit_key};
use super::parser::{Parser, put};
use crate::engine::Batch;
use crate::error::StorageError;
use crate::util::encoding::Reader;

const VERSION: u8 = 1;
const WHAT: &str = "a row of the audit chain";

/// Consecutive records that are compressed together.
#[derive(Serialize, Deserialize)]
pub(crate) struct PageRow<'a> {
    pub(crate) runs: Vec<Run>,
    pub(crate) first_hash: [u8; 32],
    /// The start of each record's hash.
    pub(crate) hash_prefixes: Vec<[u8; 2]>,
    pub(crate) uncompressed_len: u32,
    /// A Zstandard frame of the texts. Each is terminated by the byte FF, which does not occur in UTF-8.
    #[serde(serialize_with = "as_bytes")]
    pub(crate) texts: &'a [u8],
}

/// Records of one node with consecutive sequence numbers.
#[derive(Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) node: u64,
    pub(crate) sequence: u64,
    pub(crate) len: u16,
}

/// Consecutive pages that are indexed together.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SegmentRow {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The earliest and the latest time of its records.
    pub(crate) times: Option<(String, String)>,
    /// The offsets of gap records, and of records in an unknown format.
    pub(crate) gaps: Vec<u32>,
}

/// One shard of a segment's index.
#[derive(Serialize, Deserialize)]
pub(crate) struct IndexRow<'a> {
    /// Big-endian `u32`s in ascending order.
    #[serde(serialize_with = "as_bytes")]
    pub(crate) postings: &'a [u8],
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProgressRow {
    /// The pages and segments that end before this record have been deleted.
    pub(crate) start: u64,
    /// The records before this one are in pages, and the others are in blocks.
    pub(crate) end: u64,
}

/// A segment whose pages and index are in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedSegment {
    /// Its first record.
    pub first: u64,
    /// Its last record.
    pub last: u64,
    /// The hash of that record.
    pub hash: [u8; 32],
}

impl SealedSegment {
    pub(crate) fn numbers(&self) -> Range<u64> {
        self.first..self.last + 1
    }
}

pub(crate) const PROGRESS_KEY: [u8; 1] = [Table::AuditProgress as u8];
/// Has the number of the record after the last sealed segment.
pub(crate) const SEALED_END_KEY: [u8; 2] = [Table::AuditProgress as u8, 0];

pub(crate) fn index_key(last: u64, shard: u8) -> Vec<u8> {
    [&audit_key(Table::AuditIndex, last)[..], &[shard]].concat()
}

/// The record number in a key.
pub(crate) fn number_of(key: &[u8]) -> Result<u64, StorageError> {
    let mut key = Reader::new(key, WHAT);
    key.u8()?;
    key.u64()
}

pub(crate) fn put_row(
    batch: &mut Batch,
    key: &[u8],
    row: &impl Serialize,
) -> Result<(), StorageError> {
    batch.put_with(
        |out| out.extend_from_slice(key),
        |out| {
            out.push(VERSION);
            put(out, row)
        },
    )
}

pub(crate) fn decode_row<'a, T: Deserialize<'a>>(
    table: Table,
    value: &'a [u8],
) -> Result<T, StorageError> {
    let mut value = Reader::new(value, WHAT);
    value.version(VERSION)?;
    Parser { table }.body(value.into_rest())
}

/// By default, serde writes a slice one element at a time.
fn as_bytes<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}
