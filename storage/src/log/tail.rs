//! What the log keeps in memory: its end, its newest entries and its size.

use std::collections::VecDeque;

use bytes::Bytes;

use super::format::{LogRecord, RecordDigest, SYNCED};
use super::size::LogSize;
use super::synced_mark::SyncedMark;
use crate::engine::Batch;

/// Maximum size of the cache of recent entries, which saves replication from reading the disk.
pub const CACHE_BYTES_MAX: usize = 16 << 20;

/// The in-memory state of the log.
#[derive(Default)]
pub(super) struct LogTail {
    pub(super) purged: Option<(u64, Bytes)>,
    pub(super) last: u64,
    pub(super) last_log_id: Option<Bytes>,
    pub(super) last_digest: RecordDigest,
    /// The newest records, contiguous, ending at `last`.
    pub(super) cache: VecDeque<LogRecord>,
    cache_bytes: usize,
    pub(super) size: LogSize,
    /// The last entry known to be on the disk.
    pub(super) synced: SyncedMark,
    /// The mark last written to the database.
    written_synced: SyncedMark,
    /// Number of truncations, so that a concurrent sync does not mark a truncated entry as durable.
    pub(super) truncations: u64,
}

impl LogTail {
    pub(super) fn last(&self) -> Option<(u64, Bytes)> {
        self.last_log_id.clone().map(|log_id| (self.last, log_id))
    }

    pub(super) fn push(&mut self, record: LogRecord) {
        self.last = record.index;
        self.last_log_id = Some(record.log_id.clone());
        self.cache_bytes += record.bytes();
        self.size.push(record.index, record.bytes());
        self.cache.push_back(record);
        while self.cache_bytes > CACHE_BYTES_MAX {
            self.evict();
        }
    }

    pub(super) fn evict(&mut self) {
        if let Some(record) = self.cache.pop_front() {
            self.cache_bytes -= record.bytes();
        }
    }

    /// Adds the synced mark to a batch if it has changed.
    pub(super) fn put_synced_mark(&mut self, batch: &mut Batch) {
        if self.written_synced != self.synced {
            batch.put(SYNCED, &self.synced.encode());
            self.written_synced = self.synced;
        }
    }

    /// Whether an entry of that index may come next. A new log begins at 0 or 1.
    pub(super) fn is_next_index(&self, index: u64) -> bool {
        if self.last_log_id.is_some() { index == self.last + 1 } else { index <= 1 }
    }

    pub(super) fn truncate(
        &mut self,
        last: Option<u64>,
        log_id: Option<Bytes>,
        digest: RecordDigest,
    ) {
        while self.cache.back().is_some_and(|record| Some(record.index) > last) {
            if let Some(record) = self.cache.pop_back() {
                self.cache_bytes -= record.bytes();
            }
        }
        self.size.truncate(last.unwrap_or(0));
        self.last = last.unwrap_or(0);
        self.last_log_id = log_id;
        self.last_digest = digest;
        self.truncations += 1;
    }
}
