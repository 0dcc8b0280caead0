//! Converts blocks into segments, and deletes the segments whose records have expired.

use std::ops::ControlFlow;

use conclave_domain::model::audit::BATCH_RECORDS_MAX;

use super::chain::{AuditChain, decode_block};
use super::index::{IndexWriter, OFFSETS};
use super::page::{PageWriter, missing};
use crate::engine::Batch;
use crate::error::StorageError;
use crate::keys::audit::{PROGRESS_KEY, ProgressRow, put_row};
use crate::keys::{Table, audit_key};
use crate::util::background::at_low_priority;

/// A segment is written when this many records wait for it. Searches examine each waiting record.
pub const SEGMENT_RECORDS: u64 = 8192;
/// A segment of unusually long records ends early, to limit memory use.
const SEGMENT_BYTES: usize = 8 << 20;
/// The number of expired records that one step deletes.
const DELETED_RECORDS_MAX: u64 = 1 << 20;

// A segment ends with a whole block.
const _: () = assert!(SEGMENT_RECORDS + BATCH_RECORDS_MAX as u64 <= OFFSETS as u64);

impl AuditChain<'_> {
    /// The writes of the next compaction step, if one is due.
    pub(crate) fn plan_compaction(&self) -> Result<Option<Batch>, StorageError> {
        let (progress, tail) = (self.progress()?, self.tail()?);
        let (mut batch, end) = if tail.start + SEGMENT_RECORDS <= tail.end {
            at_low_priority(|| self.write_segment(tail.start))?
        } else {
            (Batch::new(), progress.end)
        };
        let start = self.head.first.min(progress.start + DELETED_RECORDS_MAX);
        for table in [Table::AuditPage, Table::AuditSegment, Table::AuditIndex] {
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

    /// Replaces the blocks from record `first` on with one segment. Also returns the number of the record after it.
    fn write_segment(&self, first: u64) -> Result<(Batch, u64), StorageError> {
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
            let is_full = next - first >= SEGMENT_RECORDS || bytes >= SEGMENT_BYTES;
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
