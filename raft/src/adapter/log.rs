//! Implements openraft's log storage over [`LogStore`].
//!
//! The engine's indexes start at 0, those of storage and other crates at 1. They are converted here and in
//! [`crate::engine::types::to_log_index`].

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use conclave_storage::{LogRecord, LogStore};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};

use super::convert::{self, damaged};
use super::fatal::{FatalErrorHook, report_fatal};
use super::flusher::Flusher;
use super::history;
use super::replay::known_committed;
use crate::engine::runtime::run_blocking;
use crate::engine::types::{EngineEntry, EngineLogId, EngineVote, TypeConfig, to_log_index};
use crate::timeline::lineage::Position;
use crate::wire::{APPEND_BYTES_TARGET, latest as wire};

/// A handle to the log. Clones share it.
#[derive(Clone)]
pub(crate) struct LogAdapter {
    store: Arc<LogStore>,
    flusher: Flusher,
    hook: FatalErrorHook,
    /// The log index of the engine's entry 0.
    first_index: u64,
}

impl LogAdapter {
    pub(crate) fn new(store: Arc<LogStore>, flusher: Flusher, hook: FatalErrorHook) -> Self {
        Self { store, flusher, hook, first_index: to_log_index(0) }
    }

    /// A log with the engine's indexes, because some tests of its suite omit entry 0.
    #[cfg(test)]
    pub(crate) fn zero_based(self) -> Self {
        Self { first_index: 0, ..self }
    }

    fn to_log_index(&self, engine_index: u64) -> u64 {
        engine_index.saturating_add(self.first_index)
    }

    async fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<EngineEntry>> {
        let records = if self.store.is_cached(range.start) {
            self.store.read(range, bytes_max)
        } else {
            let store = Arc::clone(&self.store);
            run_blocking(move || store.read(range, bytes_max)).await?
        };
        records
            .map_err(|fault| report_fatal(&self.hook, fault))?
            .into_iter()
            .map(|record| self.entry(record))
            .collect()
    }

    fn entry(&self, record: LogRecord) -> io::Result<EngineEntry> {
        let decode = || {
            let id = convert::decode_log_id(&record.log_id)?;
            let payload = wire::Payload::decode_record(record.payload)?;
            convert::engine_entry(wire::WireEntry { id: convert::log_id(&id), payload })
        };
        decode().map_err(|error| report_fatal(&self.hook, damaged("log entry", &error)))
    }

    fn log_id(&self, bytes: &[u8]) -> io::Result<EngineLogId> {
        convert::decode_log_id(bytes)
            .map_err(|error| report_fatal(&self.hook, damaged("log id", &error)))
    }
}

impl RaftLogReader<TypeConfig> for LogAdapter {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<EngineEntry>, io::Error> {
        let start = match range.start_bound() {
            Bound::Included(&index) => self.to_log_index(index),
            Bound::Excluded(&index) => self.to_log_index(index).saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&index) => self.to_log_index(index).saturating_add(1),
            Bound::Excluded(&index) => self.to_log_index(index),
            Bound::Unbounded => u64::MAX,
        };
        self.read(start..end, usize::MAX).await
    }

    async fn read_vote(&mut self) -> Result<Option<EngineVote>, io::Error> {
        let decode = |bytes: bytes::Bytes| {
            convert::decode_vote(&bytes)
                .map_err(|error| report_fatal(&self.hook, damaged("vote", &error)))
        };
        self.store.vote().map(decode).transpose()
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<EngineEntry>, io::Error> {
        self.read(self.to_log_index(start)..self.to_log_index(end), APPEND_BYTES_TARGET).await
    }
}

impl RaftLogStorage<TypeConfig> for LogAdapter {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let last_purged_log_id =
            self.store.last_purged().map(|(_, id)| self.log_id(&id)).transpose()?;
        let last_log_id = self.store.last().map(|(_, id)| self.log_id(&id)).transpose()?;
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &EngineVote) -> Result<(), io::Error> {
        let (store, bytes) = (Arc::clone(&self.store), convert::encode_vote(vote));
        run_blocking(move || store.save_vote(&bytes))
            .await?
            .map_err(|fault| report_fatal(&self.hook, fault))
    }

    async fn save_committed(&mut self, committed: Option<EngineLogId>) -> Result<(), io::Error> {
        match committed {
            Some(id) => self
                .store
                .save_committed(&convert::encode_log_id(&id))
                .map_err(|fault| report_fatal(&self.hook, fault)),
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> Result<Option<EngineLogId>, io::Error> {
        known_committed(&self.store).map_err(|fault| report_fatal(&self.hook, fault))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = EngineEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records: Vec<LogRecord> = entries
            .into_iter()
            .map(|entry| LogRecord {
                index: self.to_log_index(entry.log_id.index),
                log_id: convert::encode_log_id(&entry.log_id).into(),
                payload: convert::payload(&entry).encode_record(),
            })
            .collect();
        let appended = self.flusher.timer.time_write(|| self.store.append(&records));
        appended.map_err(|fault| report_fatal(&self.hook, fault))?;
        self.flusher.push(callback)
    }

    async fn truncate_after(&mut self, last: Option<EngineLogId>) -> Result<(), io::Error> {
        let (store, last) = (Arc::clone(&self.store), last.map(|id| self.to_log_index(id.index)));
        run_blocking(move || store.truncate_after(last))
            .await?
            .map_err(|fault| report_fatal(&self.hook, fault))?;
        self.flusher.log_truncated(last.unwrap_or(0));
        Ok(())
    }

    async fn purge(&mut self, upto: EngineLogId) -> Result<(), io::Error> {
        let (store, id) = (Arc::clone(&self.store), convert::encode_log_id(&upto));
        let last = Position { term: upto.leader_id.term, index: self.to_log_index(upto.index) };
        let purge = move || {
            history::record_purged_terms(&store, last)?;
            store.purge_upto(last.index, &id)
        };
        run_blocking(purge).await?.map_err(|fault| report_fatal(&self.hook, fault))
    }
}
