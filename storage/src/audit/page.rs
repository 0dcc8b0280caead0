//! Compresses audit records into pages, and restores them.
//!
//! Hashes do not compress, so a page stores only the first and recomputes the others. It also stores two bytes of
//! each, so that verification fails at the record that was altered instead of at the next page.

use std::ops::{ControlFlow, Range};

use conclave_domain::model::audit::{AuditRecord, BATCH_BYTES_MAX, chain_hash};
use conclave_domain::types::digest::Digest;
use zstd::bulk::{Compressor, decompress};

use crate::engine::{Batch, EngineSnapshot};
use crate::error::StorageError;
use crate::keys::audit::{PageRow, Run, decode_row, number_of, put_row};
use crate::keys::{Table, audit_key};
use crate::util::encoding::len_u32;

/// A page ends with the record that fills this many bytes. Larger pages compress better, but reading one record
/// decompresses its whole page.
const PAGE_BYTES: usize = 63 << 10;
/// Every member compresses every record, so speed matters more than the last few percent of size.
const COMPRESSION_LEVEL: i32 = 1;
const TERMINATOR: u8 = 0xff;

/// Writes consecutive records as pages.
pub(super) struct PageWriter {
    compressor: Compressor<'static>,
    runs: Vec<Run>,
    hashes: Vec<Digest>,
    texts: Vec<u8>,
}

impl PageWriter {
    pub(super) fn new() -> Result<Self, StorageError> {
        let compressor = Compressor::new(COMPRESSION_LEVEL).map_err(damaged)?;
        Ok(Self { compressor, runs: Vec::new(), hashes: Vec::new(), texts: Vec::new() })
    }

    pub(super) fn add(
        &mut self,
        batch: &mut Batch,
        number: u64,
        record: &AuditRecord,
    ) -> Result<(), StorageError> {
        let AuditRecord { node, sequence, .. } = *record;
        match self.runs.last_mut() {
            Some(run)
                if run.node == node && run.sequence.wrapping_add(run.len.into()) == sequence =>
            {
                run.len += 1;
            }
            _ => self.runs.push(Run { node, sequence, len: 1 }),
        }
        self.hashes.push(record.hash);
        self.texts.extend_from_slice(record.text.as_bytes());
        self.texts.push(TERMINATOR);
        if self.texts.len() >= PAGE_BYTES { self.flush(batch, number) } else { Ok(()) }
    }

    /// Ends the page, whose last record has the number `last`.
    pub(super) fn flush(&mut self, batch: &mut Batch, last: u64) -> Result<(), StorageError> {
        let Some(&Digest(first_hash)) = self.hashes.first() else { return Ok(()) };
        let row = PageRow {
            runs: std::mem::take(&mut self.runs),
            first_hash,
            hash_prefixes: self.hashes.drain(..).map(|Digest([a, b, ..])| [a, b]).collect(),
            uncompressed_len: len_u32(self.texts.len()),
            texts: &self.compressor.compress(&self.texts).map_err(damaged)?,
        };
        self.texts.clear();
        put_row(batch, &audit_key(Table::AuditPage, last), &row)
    }
}

/// A decompressed page.
pub(super) struct Page {
    pub(super) numbers: Range<u64>,
    entries: Vec<Entry>,
    texts: Vec<u8>,
    /// The hashes that have been computed so far. Never empty.
    hashes: Vec<Digest>,
}

struct Entry {
    node: u64,
    sequence: u64,
    hash_prefix: [u8; 2],
    text: Range<usize>,
}

impl Page {
    /// The page that contains this record.
    pub(super) fn read(rows: &dyn EngineSnapshot, number: u64) -> Result<Self, StorageError> {
        let (from, mut page) = (audit_key(Table::AuditPage, number), None);
        rows.scan(&from, &Table::AuditPage.bounds().1, &mut |key, value| {
            page = Some(Self::decode(key, value)?);
            Ok(ControlFlow::Break(()))
        })?;
        page.ok_or_else(|| missing(number))
    }

    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Self, StorageError> {
        let row: PageRow<'_> = decode_row(Table::AuditPage, value)?;
        let capacity = (row.uncompressed_len as usize).min(PAGE_BYTES + BATCH_BYTES_MAX);
        let texts = decompress(row.texts, capacity).map_err(damaged)?;
        if row.hash_prefixes.len() > texts.len() {
            return Err(damaged("it has too few records"));
        }
        let mut origins = row.runs.iter().flat_map(|run| {
            (0..run.len).map(|offset| (run.node, run.sequence.wrapping_add(offset.into())))
        });
        let mut ends = memchr::memchr_iter(TERMINATOR, &texts);
        let (mut entries, mut start) = (Vec::with_capacity(row.hash_prefixes.len()), 0);
        for hash_prefix in row.hash_prefixes {
            let ((node, sequence), end) =
                origins.next().zip(ends.next()).ok_or_else(|| damaged("it has too few records"))?;
            entries.push(Entry { node, sequence, hash_prefix, text: start..end });
            start = end + 1;
        }
        let end = number_of(key)?.saturating_add(1);
        let numbers = end.saturating_sub(entries.len() as u64)..end;
        Ok(Self { numbers, entries, texts, hashes: vec![Digest(row.first_hash)] })
    }

    pub(super) fn record(&mut self, number: u64) -> Result<AuditRecord, StorageError> {
        let offset =
            number.checked_sub(self.numbers.start).and_then(|offset| usize::try_from(offset).ok());
        let offset =
            offset.filter(|offset| *offset < self.entries.len()).ok_or_else(|| missing(number))?;
        let text = |entry: &Entry| str::from_utf8(&self.texts[entry.text.clone()]).map_err(damaged);
        for next in self.hashes.len()..=offset {
            let entry = &self.entries[next];
            let mut hash =
                chain_hash(&self.hashes[next - 1], entry.node, entry.sequence, text(entry)?);
            hash.0[..2].copy_from_slice(&entry.hash_prefix);
            self.hashes.push(hash);
        }
        let (entry, hash) = (&self.entries[offset], self.hashes[offset]);
        Ok(AuditRecord {
            node: entry.node,
            sequence: entry.sequence,
            text: text(entry)?.to_owned(),
            hash,
        })
    }
}

pub(super) fn missing(number: u64) -> StorageError {
    StorageError::corrupt("the audit chain", format!("record {number} is missing"))
}

fn damaged(detail: impl std::fmt::Display) -> StorageError {
    StorageError::corrupt("a page of the audit chain", format!("{detail}"))
}
