//! Converts blocks into segments, seals these, and deletes the segments whose records have expired.

use std::ops::ControlFlow;

use conclave_domain::model::audit::{BATCH_RECORDS_MAX, SEGMENT_RECORDS_MAX};

use super::chain::{AuditChain, decode_block};
use super::index::{IndexWriter, OFFSETS};
use super::page::{Page, PageWriter, missing};
use super::segment_file;
use crate::engine::Batch;
use crate::error::StorageError;
use crate::keys::audit::{
    PROGRESS_KEY, ProgressRow, SEALED_END_KEY, SealedSegment, SegmentRow, decode_row, put_row,
};
use crate::keys::{Table, audit_key};
use crate::util::background::at_low_priority;

/// A segment is written when this many records wait for it. Searches examine each waiting record.
pub const SEGMENT_RECORDS: u64 = 8192;
/// A segment of unusually long records ends early, to limit memory use.
const SEGMENT_BYTES: usize = 8 << 20;
/// The number of expired records that one step deletes.
const DELETED_RECORDS_MAX: u64 = 1 << 20;

// A segment ends with a whole block.
const _: () = assert!(SEGMENT_RECORDS + BATCH_RECORDS_MAX as u64 <= SEGMENT_RECORDS_MAX);
const _: () = assert!(SEGMENT_RECORDS_MAX == OFFSETS as u64);

impl AuditChain<'_> {
    /// The writes of the next compaction step, if one is due. A segment ends with the block that completes `records`.
    pub(crate) fn plan_compaction(&self, records: u64) -> Result<Option<Batch>, StorageError> {
        let (progress, tail) = (self.progress()?, self.tail()?);
        let (mut batch, end) = if tail.start + records <= tail.end {
            at_low_priority(|| self.write_segment(tail.start, records))?
        } else {
            (Batch::new(), progress.end)
        };
        let start = self.head.first.min(progress.start + DELETED_RECORDS_MAX);
        for table in [Table::AuditPage, Table::AuditSegment, Table::AuditIndex, Table::AuditSeal] {
            let (from, to) = (audit_key(table, progress.start), audit_key(table, start));
            self.rows.scan(&from, &to, &mut |key, _| {
                batch.delete(key);
                Ok(ControlFlow::Continue(()))
            })?;
        }
        if batch.is_empty() && start == self.head.first {
            return Ok(None);
        }
        put_row(&mut batch, &PROGRESS_KEY, &ProgressRow { start, end })?;
        Ok(Some(batch))
    }

    /// Writes the file of the oldest segment that has none, and returns the writes that replace its rows with a seal.
    pub(crate) fn seal_next(&self) -> Result<Option<Batch>, StorageError> {
        let next = self.sealed_end()?;
        if next >= self.progress()?.end {
            return Ok(None);
        }
        let mut found: Option<SegmentRow> = None;
        self.scan(Table::AuditSegment, next, &mut |_, value| {
            found = Some(decode_row(Table::AuditSegment, value)?);
            Ok(ControlFlow::Break(()))
        })?;
        let SegmentRow { first, last, .. } =
            found.filter(|segment| segment.first <= next).ok_or_else(|| missing(next))?;
        let (mut rows, mut batch) = (Batch::new(), Batch::new());
        for table in [Table::AuditPage, Table::AuditIndex] {
            self.rows.scan(
                &audit_key(table, first),
                &audit_key(table, last + 1),
                &mut |key, value| {
                    rows.put(key, value);
                    batch.delete(key);
                    Ok(ControlFlow::Continue(()))
                },
            )?;
        }
        let hash = Page::read(self.rows, last)?.record(last)?.hash;
        let segment = SealedSegment { first, last, hash: hash.0 };
        self.files.write(&segment, &segment_file::encode(next, &hash, &rows))?;
        put_row(&mut batch, &audit_key(Table::AuditSeal, last), &segment)?;
        put_row(&mut batch, &SEALED_END_KEY, &(last + 1))?;
        Ok(Some(batch))
    }

    /// Replaces the blocks from record `first` on with one segment. Also returns the number of the record after it.
    fn write_segment(&self, first: u64, records: u64) -> Result<(Batch, u64), StorageError> {
        let (mut pages, mut index) = (PageWriter::new()?, IndexWriter::default());
        let (mut batch, mut next, mut bytes) = (Batch::new(), first, 0);
        self.scan(Table::AuditBlock, first, &mut |key, value| {
            let (last, block) = decode_block(key, value)?;
            for (number, record) in block.records(last).filter(|(number, _)| *number >= first) {
                if number != next {
                    return Err(missing(next));
                }
                pages.add(&mut batch, number, &record)?;
                index.add(&record);
                next += 1;
            }
            batch.delete(key);
            bytes += block.texts.uncompressed_len();
            let is_full = next - first >= records || bytes >= SEGMENT_BYTES;
            Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        if next == first {
            return Err(missing(first));
        }
        pages.flush(&mut batch, next - 1)?;
        index.finish(&mut batch, first, next - 1)?;
        Ok((batch, next))
    }
}
