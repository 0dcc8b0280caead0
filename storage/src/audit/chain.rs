//! Reads audit records by number.

use std::ops::{ControlFlow, Range};

use conclave_domain::model::audit::{AuditBlock, AuditHead, AuditRecord};
use conclave_domain::model::effect::Row;

use super::page::Page;
use crate::engine::{EngineSnapshot, RowVisitor};
use crate::error::StorageError;
use crate::keys::audit::{PROGRESS_KEY, ProgressRow, decode_row};
use crate::keys::{self, Table, audit_key};

/// The audit chain in one version of the state. Its methods fail if the database fails or a row is damaged.
#[derive(Clone, Copy)]
pub struct AuditChain<'a> {
    /// The first and the last record.
    pub head: AuditHead,
    pub(crate) rows: &'a dyn EngineSnapshot,
}

impl AuditChain<'_> {
    /// Visits the records from number `from` on, in order.
    pub fn for_each(
        &self,
        from: u64,
        mut visit: impl FnMut(u64, AuditRecord) -> ControlFlow<()>,
    ) -> Result<(), StorageError> {
        let (from, tail) = (from.max(self.head.first), self.tail()?);
        let mut flow = ControlFlow::Continue(());
        if from < tail.start {
            self.scan(Table::AuditPage, from, &mut |key, value| {
                let mut page = Page::decode(key, value)?;
                for number in page.numbers.start.max(from)..page.numbers.end {
                    flow = visit(number, page.record(number)?);
                    if flow.is_break() {
                        break;
                    }
                }
                Ok(flow)
            })?;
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

    /// The numbers of the records that have not been compacted yet.
    pub fn tail(&self) -> Result<Range<u64>, StorageError> {
        Ok(self.progress()?.end.max(self.head.first)..self.head.last + 1)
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
