//! The inverted index of a segment, which maps actors and subjects to records.
//!
//! An ID is indexed by the hash of its identifier, because searches can omit the account and the kind. Five bits of the
//! hash select a shard, so that a lookup reads one short row. A posting consists of 18 other bits and the record's
//! offset in the segment. A lookup can therefore return extra records, but never misses one.

use std::collections::BTreeSet;

use conclave_domain::model::audit::AuditRecord;

use super::fields::Fields;
use crate::engine::{Batch, EngineSnapshot};
use crate::error::StorageError;
use crate::keys::audit::{IndexRow, SegmentRow, decode_row, index_key, put_row};
use crate::keys::{Table, audit_key};

const SHARDS: u8 = 32;
/// The number of offsets that fit into a posting.
pub(super) const OFFSETS: u32 = 1 << 14;

/// A field of audit records that contains IDs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdField {
    /// The role that sent the request.
    Actor = 1,
    /// The resources and roles that the request targeted.
    Subject = 2,
}

/// The hash of a field and an identifier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Term {
    shard: u8,
    /// The posting of a record at offset 0.
    base: u32,
}

impl Term {
    fn new(field: IdField, identifier: &str) -> Self {
        let hash = crc32c::crc32c_append(field as u32, identifier.as_bytes());
        Self { shard: hash.to_le_bytes()[0] % SHARDS, base: hash - hash % OFFSETS }
    }

    /// The terms of all IDs that a search can mean: with or without account and kind, or as the login of a host.
    pub(super) fn of_search(fields: &[IdField], id: &str) -> BTreeSet<Self> {
        let identifiers = || suffixes(id).chain(id.strip_prefix("host/"));
        fields.iter().flat_map(|field| identifiers().map(|text| Self::new(*field, text))).collect()
    }

    /// The numbers of the segment's records that may contain this term.
    pub(super) fn look_up(
        self,
        rows: &dyn EngineSnapshot,
        segment: &SegmentRow,
    ) -> Result<Vec<u64>, StorageError> {
        let value = rows.get(&index_key(segment.last, self.shard))?.ok_or_else(|| {
            StorageError::corrupt(
                "the audit chain",
                format!("the index of record {} is missing", segment.last),
            )
        })?;
        let row: IndexRow<'_> = decode_row(Table::AuditIndex, &value)?;
        let (postings, _) = row.postings.as_chunks();
        let start = postings.partition_point(|posting| u32::from_be_bytes(*posting) < self.base);
        let offsets =
            postings[start..].iter().map(|posting| u32::from_be_bytes(*posting) ^ self.base);
        Ok(offsets
            .take_while(|offset| *offset < OFFSETS)
            .map(|offset| segment.first + u64::from(offset))
            .collect())
    }
}

/// The ID itself, without its account, and without account and kind.
fn suffixes(id: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(id), |id| Some(id.split_once(':')?.1)).take(3)
}

/// Indexes the consecutive records of a segment.
#[derive(Default)]
pub(super) struct IndexWriter {
    segment: SegmentRow,
    shards: [Vec<u32>; SHARDS as usize],
    offset: u32,
}

impl IndexWriter {
    /// For a segment whose first records have expired.
    pub(super) fn skipping(records: u64) -> Self {
        Self { offset: u32::try_from(records).unwrap_or(OFFSETS), ..Self::default() }
    }

    pub(super) fn add(&mut self, record: &AuditRecord) {
        match serde_json::from_str(&record.text) {
            Ok(fields) => self.add_fields(&fields),
            Err(_checkpoint) if record.node == 0 => {}
            Err(_gap) => self.segment.gaps.push(self.offset),
        }
        self.offset += 1;
    }

    fn add_fields(&mut self, Fields { at, user, subject }: &Fields<'_>) {
        let at = *at;
        let (earliest, latest) =
            self.segment.times.get_or_insert_with(|| (at.to_owned(), at.to_owned()));
        if at < earliest.as_str() {
            at.clone_into(earliest);
        } else if at > latest.as_str() {
            at.clone_into(latest);
        }
        for (field, ids) in [(IdField::Actor, user.as_slice()), (IdField::Subject, subject)] {
            for identifier in ids.iter().filter_map(|id| suffixes(&id.0).last()) {
                let term = Term::new(field, identifier);
                self.shards[usize::from(term.shard)].push(term.base + self.offset);
            }
        }
    }

    pub(super) fn finish(
        mut self,
        batch: &mut Batch,
        first: u64,
        last: u64,
    ) -> Result<(), StorageError> {
        self.put_shards(batch, last)?;
        let row = SegmentRow { first, last, ..self.segment };
        put_row(batch, &audit_key(Table::AuditSegment, last), &row)
    }

    pub(super) fn put_shards(&mut self, batch: &mut Batch, last: u64) -> Result<(), StorageError> {
        for (shard, postings) in (0..).zip(&mut self.shards) {
            postings.sort_unstable();
            let bytes: Vec<u8> = postings.iter().copied().flat_map(u32::to_be_bytes).collect();
            put_row(batch, &index_key(last, shard), &IndexRow { postings: &bytes })?;
        }
        Ok(())
    }
}
