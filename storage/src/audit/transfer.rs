//! Copies the records of a segment from one member to another.
//!
//! Members cut and seal their segments independently, so the sender packs the records from wherever it has them. The
//! receiver trusts nothing: it follows the hashes up to the one in its own state, and builds the index itself.

use std::ops::{ControlFlow, Range};

use conclave_domain::model::audit::{AuditRecord, chain_hash};
use conclave_domain::types::digest::Digest;

use super::chain::{AuditChain, visit_pages};
use super::index::{IndexWriter, OFFSETS};
use super::page::{Page, PageWriter};
use super::segment_file;
use crate::engine::{Batch, BatchWrite};
use crate::error::StorageError;
use crate::keys::audit::SealedSegment;
use crate::util::encoding::{Reader, put_bytes};

const WHAT: &str = "the copy of an audit segment";
/// More than a segment has. It bounds the work that another member can cause.
const TEXT_BYTES_MAX: usize = 12 << 20;

impl AuditChain<'_> {
    /// These records as pages; `None` unless the chain has all of them, and they fit into one segment.
    pub fn pack(&self, numbers: Range<u64>) -> Result<Option<Vec<u8>>, StorageError> {
        let count = numbers.clone().count();
        if numbers.start < self.head.first || !(1..=OFFSETS as usize).contains(&count) {
            return Ok(None);
        }
        let records = match self.records(numbers.start, count, TEXT_BYTES_MAX) {
            Ok(records) if records.len() == count => records,
            Ok(_) | Err(StorageError::AuditRecordsMissing { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        let (mut pages, mut rows, mut bytes) = (PageWriter::new()?, Batch::new(), Vec::new());
        for (number, record) in &records {
            pages.add(&mut rows, *number, record)?;
        }
        pages.flush(&mut rows, numbers.end - 1)?;
        for write in rows.iter() {
            if let BatchWrite::Put(key, value) = write {
                put_bytes(&mut bytes, key);
                put_bytes(&mut bytes, value);
            }
        }
        Ok(Some(bytes))
    }

    /// The records of a segment that have not expired.
    pub fn kept_numbers(&self, segment: &SealedSegment) -> Range<u64> {
        segment.first.max(self.head.first)..segment.last + 1
    }

    /// The file of a segment, from what another member has [packed](Self::pack).
    pub(crate) fn unpack(
        &self,
        segment: &SealedSegment,
        packed: &[u8],
    ) -> Result<Vec<u8>, StorageError> {
        let (mut check, mut packed) = (self.check_of(segment)?, Reader::new(packed, WHAT));
        let (first, mut rows) = (check.numbers.start, Batch::new());
        let mut index = IndexWriter::skipping(first - segment.first);
        let (mut pages, mut bytes) = (PageWriter::new()?, 0);
        while !packed.is_empty() && bytes <= TEXT_BYTES_MAX {
            let mut page = Page::decode(packed.bytes()?, packed.bytes()?)?;
            for number in page.numbers.start.max(first)..page.numbers.end {
                let record = page.record(number)?;
                check.next(number, &record)?;
                bytes += record.text.len();
                pages.add(&mut rows, number, &record)?;
                index.add(&record);
            }
        }
        check.finish()?;
        pages.flush(&mut rows, segment.last)?;
        index.put_shards(&mut rows, segment.last)?;
        Ok(segment_file::encode(first, &check.last_hash, &rows))
    }

    /// Checks the checksums of a segment's file, and that its records lead to the hash in the state.
    pub(crate) fn verify_file(&self, segment: &SealedSegment) -> Result<(), StorageError> {
        let mut check = self.check_of(segment)?;
        self.files.read(segment, self.head.first, |file| {
            file.read_all()?;
            let mut next = check.numbers.start;
            let _all = visit_pages(file, &mut next, &mut |number, record| {
                check.next(number, &record).map(ControlFlow::Continue)
            })?;
            check.finish()
        })
    }

    fn check_of(&self, segment: &SealedSegment) -> Result<HashCheck, StorageError> {
        let numbers = self.kept_numbers(segment);
        let previous = if numbers.start == self.head.first {
            self.head.base
        } else {
            Digest(self.sealed_segment(numbers.start - 1)?.hash)
        };
        Ok(HashCheck { numbers, previous, last_hash: Digest(segment.hash) })
    }
}

struct HashCheck {
    /// The records that are still expected.
    numbers: Range<u64>,
    previous: Digest,
    last_hash: Digest,
}

impl HashCheck {
    fn next(&mut self, number: u64, record: &AuditRecord) -> Result<(), StorageError> {
        self.previous = chain_hash(&self.previous, record.node, record.sequence, &record.text);
        if self.numbers.next() == Some(number) && self.previous == record.hash {
            return Ok(());
        }
        Err(StorageError::corrupt(WHAT, format!("record {number} does not continue the chain")))
    }

    fn finish(&self) -> Result<(), StorageError> {
        if self.numbers.is_empty() && self.previous == self.last_hash {
            return Ok(());
        }
        Err(StorageError::corrupt(WHAT, "its records do not end with the hash in the state"))
    }
}
