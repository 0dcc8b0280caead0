//! Reads audit records by number.

use std::ops::{ControlFlow, Range};

use conclave_domain::model::audit::{AuditBlock, AuditHead, AuditRecord};
use conclave_domain::model::effect::Row;
use conclave_domain::types::digest::Digest;

use super::files::SegmentFiles;
use super::page::{Page, missing};
use super::segment_file::SegmentFile;
use crate::engine::{EngineSnapshot, RowVisitor};
use crate::error::StorageError;
use crate::keys::audit::{
    PROGRESS_KEY, ProgressRow, SEALED_END_KEY, SealedSegment, SegmentRow, decode_row,
};
use crate::keys::{self, Table, audit_key};

type RecordVisitor<'a> = dyn FnMut(u64, AuditRecord) -> Result<ControlFlow<()>, StorageError> + 'a;

/// The audit chain in one version of the state. Its methods fail if the database fails or a row is damaged, and
/// with [`StorageError::AuditRecordsMissing`] if they need a file that this member lacks.
#[derive(Clone, Copy)]
pub struct AuditChain<'a> {
    /// The first and the last record.
    pub head: AuditHead,
    pub(crate) rows: &'a dyn EngineSnapshot,
    pub(crate) files: &'a SegmentFiles,
}

impl AuditChain<'_> {
    /// Visits the records from number `from` on, in order.
    pub fn for_each(
        &self,
        from: u64,
        mut visit: impl FnMut(u64, AuditRecord) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let (from, tail) = (from.max(self.head.first), self.tail()?);
        let (mut next, mut flow) = (from, ControlFlow::Continue(()));
        let visit_record = &mut |number, record| Ok(visit(number, record));
        if next < self.sealed_end()? {
            self.for_each_sealed(from, |segment| {
                if segment.first > next {
                    return Err(missing(next));
                }
                flow = self.files.read(&segment, self.head.first, |file| {
                    let flow = visit_pages(file, &mut next, visit_record)?;
                    if flow.is_continue() && next <= segment.last {
                        return Err(missing(next));
                    }
                    Ok(flow)
                })?;
                Ok(flow)
            })?;
        }
        if flow.is_continue() && next < tail.start {
            flow = visit_pages(self.rows, &mut next, visit_record)?;
            if flow.is_continue() && next < tail.start {
                return Err(missing(next));
            }
        }
        if flow.is_break() {
            return Ok(());
        }
        self.scan(Table::AuditBlock, from.max(tail.start), &mut |key, value| {
            let (last, block) = decode_block(key, value)?;
            let mut records = block.records(last).filter(|(number, _)| *number >= from);
            Ok(records.try_for_each(|(number, record)| visit(number, record)))
        })
    }

    /// The records from number `from` on: at most `limit` records and about `bytes` of text, but at least one record
    /// if there is any.
    pub fn records(
        &self,
        from: u64,
        limit: usize,
        mut bytes: usize,
    ) -> Result<Vec<(u64, AuditRecord)>, StorageError> {
        let mut records = Vec::new();
        if limit == 0 {
            return Ok(records);
        }
        self.for_each(from, |number, record| {
            if !records.is_empty() && record.text.len() > bytes {
                return ControlFlow::Break(());
            }
            bytes = bytes.saturating_sub(record.text.len());
            records.push((number, record));
            if records.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(records)
    }

    /// As [`Self::records`], but fails only if the first record is missing, and otherwise ends before the missing ones.
    pub fn records_until_missing(
        &self,
        from: u64,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<(u64, AuditRecord)>, StorageError> {
        let from = from.max(self.head.first);
        match self.records(from, limit, bytes) {
            Err(StorageError::AuditRecordsMissing { first, .. }) if first > from => {
                self.records(from, (from..first).count().min(limit), bytes)
            }
            records => records,
        }
    }

    /// The head that the chain would have if the records before `first` had expired. `first` must be in the chain.
    pub fn head_from(&self, first: u64) -> Result<AuditHead, StorageError> {
        if first <= self.head.first {
            return Ok(self.head);
        }
        let base = match self.sealed_segment_ending(first - 1)? {
            Some(segment) => Digest(segment.hash),
            None => self.records(first - 1, 1, 0)?.pop().ok_or_else(|| missing(first - 1))?.1.hash,
        };
        Ok(AuditHead { first, base, ..self.head })
    }

    /// The numbers of the records that have not been compacted yet.
    pub fn tail(&self) -> Result<Range<u64>, StorageError> {
        Ok(self.progress()?.end.max(self.head.first)..self.head.last + 1)
    }

    /// The number of the first record that is not in a sealed segment.
    pub fn sealed_end(&self) -> Result<u64, StorageError> {
        let value = self.rows.get(&SEALED_END_KEY)?;
        let end = value.map_or(Ok(0), |value| decode_row(Table::AuditProgress, &value))?;
        Ok(end.max(self.head.first))
    }

    /// The sealed segment that contains this record.
    pub fn sealed_segment(&self, number: u64) -> Result<SealedSegment, StorageError> {
        let mut found = None;
        self.for_each_sealed(number, |segment| {
            found = Some(segment).filter(|segment| segment.first <= number);
            Ok(ControlFlow::Break(()))
        })?;
        found.ok_or_else(|| missing(number))
    }

    /// The time of the latest record in a segment, which is known even if its file is missing.
    pub fn latest_time(&self, segment: &SealedSegment) -> Result<Option<String>, StorageError> {
        let value = self.rows.get(&audit_key(Table::AuditSegment, segment.last))?;
        let row: SegmentRow =
            decode_row(Table::AuditSegment, &value.ok_or_else(|| missing(segment.last))?)?;
        Ok(row.times.map(|(_, latest)| latest))
    }

    /// Decodes the records of all sealed segments, and returns how many of them are missing or damaged.
    pub fn verify_sealed(&self) -> Result<u64, StorageError> {
        let mut count = 0;
        self.for_each_sealed(0, |segment| {
            let mut next = segment.first.max(self.head.first);
            let records = segment.last + 1 - next;
            let read = self.files.read(&segment, self.head.first, |file| {
                file.read_all()?;
                visit_pages(file, &mut next, &mut |_, _| Ok(ControlFlow::Continue(())))
            });
            if read.is_err() || next <= segment.last {
                count += records;
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(count)
    }

    /// Checks the checksums of a segment's file, and returns its size. A damaged file becomes missing.
    pub(crate) fn check_file(&self, segment: &SealedSegment) -> usize {
        self.files.read(segment, self.head.first, SegmentFile::read_all).map_or(0, |all| all.len())
    }

    pub(crate) fn sealed_segment_ending(
        &self,
        last: u64,
    ) -> Result<Option<SealedSegment>, StorageError> {
        let value = self.rows.get(&audit_key(Table::AuditSeal, last))?;
        let value = value.filter(|_| last >= self.head.first);
        value.map(|value| decode_row(Table::AuditSeal, &value)).transpose()
    }

    /// Begins with the segment that contains record `from`.
    pub(crate) fn for_each_sealed(
        &self,
        from: u64,
        mut visit: impl FnMut(SealedSegment) -> Result<ControlFlow<()>, StorageError>,
    ) -> Result<(), StorageError> {
        self.scan(Table::AuditSeal, from.max(self.head.first), &mut |_, value| {
            visit(decode_row(Table::AuditSeal, value)?)
        })
    }

    pub(crate) fn progress(&self) -> Result<ProgressRow, StorageError> {
        let value = self.rows.get(&PROGRESS_KEY)?;
        value.map_or(Ok(ProgressRow::default()), |value| decode_row(Table::AuditProgress, &value))
    }

    /// Rows are keyed by their last record, so the first row that is visited is the one that contains record `from`.
    pub(super) fn scan(
        &self,
        table: Table,
        from: u64,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        self.rows.scan(&audit_key(table, from), &table.bounds().1, visit)
    }
}

/// Visits the records of the pages in `rows` from number `next` on, and advances that.
pub(super) fn visit_pages(
    rows: &dyn EngineSnapshot,
    next: &mut u64,
    visit: &mut RecordVisitor<'_>,
) -> Result<ControlFlow<()>, StorageError> {
    let (from, mut flow) = (audit_key(Table::AuditPage, *next), ControlFlow::Continue(()));
    rows.scan(&from, &Table::AuditPage.bounds().1, &mut |key, value| {
        let mut page = Page::decode(key, value)?;
        while flow.is_continue() && *next < page.numbers.end {
            flow = visit(*next, page.record(*next)?)?;
            *next += 1;
        }
        Ok(flow)
    })?;
    Ok(flow)
}

/// A block and the number of its last record.
pub(super) fn decode_block(key: &[u8], value: &[u8]) -> Result<(u64, AuditBlock), StorageError> {
    let Row::AuditBlock(last, block) = keys::decode_row(key, value)? else {
        return Err(StorageError::corrupt(
            "audit records",
            "the stored row has an unexpected type",
        ));
    };
    Ok((last, block))
}
