//! The Raft log: vote and entries in one database, whose write-ahead log is synced before anything is
//! acknowledged. The content of entries is opaque here.
//!
//! ```text
//! append ──▶ readable ──▶ sync (one for all waiters) ──▶ durable ──▶ purge
//!                └── truncate_after (conflict with a newer leader)
//! ```
//!
//! Each record has a checksum over itself and its index, and the digest of the record before it, so that
//! damage, gaps and records from another history are found. Opening checks only the newest records, so that its time does
//! not grow with the log. [`LogStore::verify`] checks the others.
//!
//! Invariant: there are no gaps from `last_purged + 1` (in a new log from 0 or 1) to `last`.

mod format;
mod peers;
mod recovery;
mod size;
mod synced_mark;
mod tail;

use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use bytes::Bytes;

use self::format::{
    COMMITTED, PEER, PURGE, PurgeMark, RECORD, RECORDS_END, RecordDigest, SIZE_MARK,
    SIZE_MARKS_END, SavedVote, VOTE, decode_opaque, decode_record, digest_of, encode_opaque,
    encode_record, index_of, key_of,
};
pub use self::format::{LogMetadata, LogRecord};
use self::peers::KnownPeers;
use self::recovery::{RecoveredLog, open_engine, recover, verify_records};
use self::synced_mark::SyncedMark;
pub use self::tail::CACHE_BYTES_MAX;
use self::tail::LogTail;
use crate::datadir::Datadir;
use crate::datadir::marker::{DiskCheck, DiskState, LogProgress, Marker, StorageId, open_count};
use crate::datadir::watched_engine::watched;
use crate::engine::{Batch, Durability, Engine, EngineCounters};
use crate::error::StorageError;
use crate::failpoint::{FailPoints, SeededBug};

/// What opening the log found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecovery {
    /// Identifies the data directory.
    pub storage: StorageId,
    /// How often it has been opened, including this time.
    pub open_count: u64,
    /// Index and log id of the last entry (or of the last purged one).
    pub last: Option<(u64, Bytes)>,
    /// Number of entries.
    pub entries: u64,
}

/// Verifies every record of a log that is not open.
pub(crate) fn verify_closed(datadir: &Datadir) -> Result<(), StorageError> {
    verify_records(&*open_engine(datadir.disk(), &datadir.log_dir())?, 0, usize::MAX).map(drop)
}

/// The log of one node. Clones share it.
#[derive(Clone)]
pub struct LogStore(Arc<Inner>);

struct Inner {
    engine: Arc<dyn Engine>,
    datadir: Datadir,
    storage: StorageId,
    generation: u64,
    vote: RwLock<SavedVote>,
    tail: Mutex<LogTail>,
    marker: Mutex<Marker>,
    peers: Mutex<KnownPeers>,
    /// Set by the first failed write, after which memory and disk may differ.
    stopped: AtomicBool,
    /// For [`SeededBug::AckBeforeFlush`] only.
    flush_pending: AtomicBool,
}

impl LogStore {
    /// Opens the log of a data directory and verifies its newest records.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] for damage, [`StorageError::OldDisk`] when synced data is missing,
    /// [`StorageError::TooNew`], [`StorageError::Database`].
    pub fn open(datadir: &Datadir) -> Result<(Self, LogRecovery), StorageError> {
        let folder = datadir.log_dir();
        datadir.disk().create_dir(&folder)?;
        datadir.disk().sync_dir(datadir.root())?;
        let engine = watched(open_engine(datadir.disk(), &folder)?, datadir.alarm());
        // A killed process may have left unsynced writes in the page cache. Sync them before anyone can
        // read them.
        engine.sync()?;

        let RecoveredLog { vote, tail, marker, entries } = recover(datadir, &*engine)?;
        let peers = KnownPeers::load(&*engine)?;
        let recovery = LogRecovery {
            storage: marker.storage(),
            open_count: open_count(marker.generation()),
            last: tail.last(),
            entries,
        };
        let store = Self(Arc::new(Inner {
            engine,
            datadir: datadir.clone(),
            storage: marker.storage(),
            generation: marker.generation(),
            vote: RwLock::new(vote),
            tail: Mutex::new(tail),
            marker: Mutex::new(marker),
            peers: Mutex::new(peers),
            stopped: AtomicBool::new(false),
            flush_pending: AtomicBool::new(false),
        }));
        Ok((store, recovery))
    }

    /// Identifies this node's data directory.
    pub fn storage_id(&self) -> StorageId {
        self.0.storage
    }

    /// The generation of this run; see [`crate::datadir::marker`].
    pub fn generation(&self) -> u64 {
        self.0.generation
    }

    /// Records that a voter has refused this disk, so that a restart does not make it look newer.
    ///
    /// # Errors
    /// Disk errors.
    pub fn record_refusal(&self) -> Result<(), StorageError> {
        self.marker().uncount_open(self.0.generation)
    }

    /// The last saved vote.
    pub fn vote(&self) -> Option<Bytes> {
        self.0.vote.read().unwrap_or_else(PoisonError::into_inner).vote.clone()
    }

    /// As [`LogStore::vote`], but does not wait: `None` while a vote is being saved.
    pub fn try_vote(&self) -> Option<Bytes> {
        self.0.vote.try_read().ok()?.vote.clone()
    }

    /// Saves a vote; on return it is durable, and so is every append before it.
    ///
    /// # Errors
    /// [`StorageError::Database`], [`StorageError::Stopped`].
    pub fn save_vote(&self, vote: &[u8]) -> Result<(), StorageError> {
        self.fail_points().hit("vote.save.before")?;
        let mut saved = self.0.vote.write().unwrap_or_else(PoisonError::into_inner);
        let count = saved.count + 1;
        let mut batch = Batch::new();
        batch.put(VOTE, &SavedVote::encode(vote, count));
        self.write(&batch, Durability::Buffered)?;
        let skip = self.fail_points().has_bug(SeededBug::SkipVoteSync);
        if !skip {
            // A sync of its own, and no lock of the tail: appends and reads continue meanwhile.
            self.stop_on_error(self.0.engine.sync())?;
        }
        *saved = SavedVote { vote: Some(Bytes::copy_from_slice(vote)), count };
        if !skip {
            self.stop_on_error(self.marker().record_vote_count(count))?;
        }
        drop(saved);
        self.fail_points().hit("vote.save.after")
    }

    /// Appends records that follow the last one; readable on return, durable after the next
    /// [`LogStore::sync`].
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] when the records do not follow the last one;
    /// [`StorageError::Database`].
    pub fn append(&self, records: &[LogRecord]) -> Result<(), StorageError> {
        self.fail_points().hit("log.append.before")?;
        let mut tail = self.tail();
        let mut digest = tail.last_digest;
        let mut batch = Batch::new();
        let Some(first) = records.first().map(|record| record.index) else { return Ok(()) };
        if !tail.is_next_index(first) {
            let last = tail.last;
            let text = format!("entry {first} was appended to a log that ends at {last}");
            return Err(StorageError::InvalidOperation(text));
        }
        for (record, expected) in records.iter().zip(first..) {
            if record.index != expected {
                let found = record.index;
                let text = format!("entry {found} was appended where {expected} was expected");
                return Err(StorageError::InvalidOperation(text));
            }
            batch.put_with(
                |key| key.extend_from_slice(&key_of(RECORD, record.index)),
                |value| {
                    let start = value.len();
                    encode_record(value, record, &digest);
                    digest = digest_of(&value[start..]);
                    Ok::<(), StorageError>(())
                },
            )?;
        }
        tail.put_synced_mark(&mut batch);
        tail.size.put_new_marks(&mut batch);
        self.write(&batch, Durability::Buffered)?;
        tail.last_digest = digest;
        for record in records {
            tail.push(record.clone());
        }
        drop(tail);
        self.fail_points().hit("log.append.after")
    }

    /// Makes everything appended before this call durable. Blocks on the disk.
    ///
    /// # Errors
    /// [`StorageError::Database`]; a failed sync is never retried, it stops the store.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.fail_points().hit("log.sync.before")?;
        let (last, digest, cuts) = {
            let tail = self.tail();
            (tail.last, tail.last_digest, tail.truncations)
        };
        if self.fail_points().has_bug(SeededBug::SkipLogSync) {
            return Ok(());
        }
        if self.fail_points().has_bug(SeededBug::AckBeforeFlush) {
            // Acknowledge now and flush with the next call.
            if !self.0.flush_pending.fetch_xor(true, Ordering::AcqRel) {
                return Ok(());
            }
        }
        self.check_running()?;
        match self.stop_on_error(self.0.engine.sync()) {
            Err(_) if self.fail_points().has_bug(SeededBug::FsyncErrorIgnored) => return Ok(()),
            synced => synced?,
        }
        self.fail_points().hit("log.sync.after")?;
        let mut marker = self.marker();
        // Neither the marker nor the synced mark may name an entry that was truncated meanwhile.
        let is_whole = {
            let mut tail = self.tail();
            if tail.truncations == cuts {
                tail.synced = SyncedMark { index: last, digest };
            }
            tail.truncations == cuts
        };
        if is_whole && last >= marker.last_index() {
            self.stop_on_error(marker.record_durable_entry(last, digest))?;
        }
        Ok(())
    }

    /// Removes every entry after the given one, or all for `None`. Durable before any later append.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] if entries up to there are already purged;
    /// [`StorageError::Database`].
    pub fn truncate_after(&self, last: Option<u64>) -> Result<(), StorageError> {
        self.fail_points().hit("log.truncate.before")?;
        let mut marker = self.marker();
        let mut tail = self.tail();
        if tail.last_log_id.is_none() || last.is_some_and(|index| index >= tail.last) {
            return Ok(());
        }
        let (log_id, digest) = self.end_after_truncation(&tail, last)?;
        if self.fail_points().has_bug(SeededBug::IgnoreTruncate) {
            tail.truncate(last, log_id, digest);
            return Ok(());
        }
        // Write the marker first: it must not name entries that are about to be removed.
        if last.is_none_or(|index| marker.last_index() > index) {
            self.stop_on_error(marker.record_log_end(last.unwrap_or(0), digest))?;
        }
        self.fail_points().hit("log.truncate.marked")?;
        let mut batch = Batch::new();
        let from = last.map_or(0, |index| index + 1);
        batch.delete_range(&key_of(RECORD, from)..RECORDS_END);
        batch.delete_range(&key_of(SIZE_MARK, from)..SIZE_MARKS_END);
        if last.is_none_or(|index| tail.synced.index > index) {
            tail.synced = SyncedMark { index: last.unwrap_or(0), digest };
        }
        tail.put_synced_mark(&mut batch);
        self.write(&batch, Durability::Buffered)?;
        tail.truncate(last, log_id, digest);
        drop(tail);
        self.fail_points().hit("log.truncate.after")
    }

    /// Removes every entry up to `index`, whose log id is given. The log may end before `index` (after a
    /// snapshot was installed). If it has another entry at `index`, all entries are removed: the given
    /// one was committed, so the entries after the other one never will be.
    ///
    /// # Errors
    /// [`StorageError::InvalidOperation`] if no durable snapshot covers `index`; [`StorageError::Database`].
    pub fn purge_upto(&self, index: u64, log_id: &[u8]) -> Result<(), StorageError> {
        self.fail_points().hit("log.purge.before")?;
        let covered = self.0.datadir.durable_snapshot_index();
        if index > covered && !self.fail_points().has_bug(SeededBug::PurgeBeforeSnapshot) {
            return Err(StorageError::InvalidOperation(format!(
                "cannot purge the log up to {index}: the newest snapshot on disk ends at {covered}"
            )));
        }
        let mut marker = self.marker();
        let mut tail = self.tail();
        if tail.purged.as_ref().is_some_and(|(purged, _)| index <= *purged) {
            return Ok(());
        }
        let mut known_digest = None;
        if tail.last_log_id.is_some() && index <= tail.last {
            let (found, digest) = self.end_after_truncation(&tail, Some(index))?;
            known_digest = found.filter(|found| found[..] == *log_id).map(|_| digest);
        }
        let beyond = known_digest.is_none();
        let purge_digest = known_digest.unwrap_or_else(|| digest_of(log_id));
        if beyond && marker.last_index() > index {
            self.stop_on_error(marker.record_log_end(0, RecordDigest::default()))?;
        }
        let log_id = Bytes::copy_from_slice(log_id);
        let mark = PurgeMark { index, digest: purge_digest, log_id: log_id.clone() };
        let mut batch = Batch::new();
        batch.put(PURGE, &mark.encode());
        for (table, table_end) in [(RECORD, RECORDS_END), (SIZE_MARK, SIZE_MARKS_END)] {
            let next = key_of(table, index + 1);
            let end: &[u8] = if beyond { table_end } else { &next };
            batch.delete_range(&[table]..end);
        }
        if beyond {
            tail.synced = SyncedMark { index, digest: purge_digest };
            tail.put_synced_mark(&mut batch);
        }
        // If the log jumps ahead, sync it before the marker names its new end.
        self.write(&batch, if beyond { Durability::Synced } else { Durability::Buffered })?;
        tail.purged = Some((index, log_id.clone()));
        tail.size.purge(if beyond { u64::MAX } else { index });
        while tail.cache.front().is_some_and(|record| beyond || record.index <= index) {
            tail.evict();
        }
        if beyond {
            tail.last = index;
            tail.last_log_id = Some(log_id);
            tail.last_digest = purge_digest;
            tail.truncations += 1;
            self.stop_on_error(marker.record_log_end(index, purge_digest))?;
        }
        drop(tail);
        self.fail_points().hit("log.purge.after")
    }

    /// Bytes of the entries after that index, accurate to one MiB.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.tail().size.bytes_after(index)
    }

    /// The last entry that has at least so many bytes of entries between itself and the one at `index`.
    pub fn entry_before(&self, index: u64, bytes: u64) -> Option<u64> {
        self.tail().size.entry_before(index, bytes)
    }

    /// Index and log id of the last entry, or of the last purged one if the log is empty.
    pub fn last(&self) -> Option<(u64, Bytes)> {
        self.tail().last()
    }

    /// Checks that no entries are missing between the state, which ends at `applied`, and the log. Call it
    /// when both are open.
    ///
    /// # Errors
    /// [`StorageError::OldDisk`].
    pub fn check_no_gap_after(&self, applied: Option<u64>) -> Result<(), StorageError> {
        match &self.tail().purged {
            Some((purged, _)) if applied.is_none_or(|applied| applied < *purged) => {
                let detail = match applied {
                    Some(applied) => {
                        format!("the state ends at {applied}, but the log begins after {purged}")
                    }
                    None => format!("the state is empty, but the log begins after {purged}"),
                };
                self.0.datadir.alarm().raise(detail.clone());
                Err(StorageError::OldDisk { detail })
            }
            _ => Ok(()),
        }
    }

    /// Index and log id of the last purged entry.
    pub fn last_purged(&self) -> Option<(u64, Bytes)> {
        self.tail().purged.clone()
    }

    /// Whether the entries from `index` on can be read without the disk.
    pub fn is_cached(&self, index: u64) -> bool {
        self.tail().cache.front().is_some_and(|first| first.index <= index)
    }

    /// Reads the entries of a range in order, up to `bytes_max` bytes but at least one entry if there is
    /// any. Entries already purged or not yet written are skipped.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn read(
        &self,
        range: Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<LogRecord>, StorageError> {
        let mut records = Vec::new();
        let mut bytes = 0;
        let range = {
            let tail = self.tail();
            let first = tail.purged.as_ref().map_or(0, |(index, _)| index + 1);
            let range = range.start.max(first)..range.end.min(tail.last + 1);
            if range.is_empty() || tail.last_log_id.is_none() {
                return Ok(records);
            }
            if let Some(front) = tail.cache.front()
                && front.index <= range.start
            {
                let skip = usize::try_from(range.start - front.index).unwrap_or(usize::MAX);
                for record in tail.cache.iter().skip(skip) {
                    bytes += record.bytes();
                    if record.index >= range.end || (bytes > bytes_max && !records.is_empty()) {
                        break;
                    }
                    records.push(record.clone());
                }
                return Ok(records);
            }
            range
        };
        let (from, to) = (key_of(RECORD, range.start), key_of(RECORD, range.end));
        self.0.engine.scan(&from, &to, &mut |key, value| {
            let (record, _) = decode_record(index_of(key)?, value)?;
            bytes += record.bytes();
            if bytes > bytes_max && !records.is_empty() {
                return Ok(ControlFlow::Break(()));
            }
            records.push(record);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(records)
    }

    /// Verifies about `bytes_max` bytes of entries from `from` on, and returns where to continue; `None` at the end.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], which stops the node; [`StorageError::Database`].
    pub fn verify(&self, from: u64, bytes_max: usize) -> Result<Option<u64>, StorageError> {
        self.0.datadir.alarm().watch(verify_records(&*self.0.engine, from, bytes_max))
    }

    pub(crate) fn engine(&self) -> &dyn Engine {
        &*self.0.engine
    }

    /// Saves the committed position as a hint; durable with the next sync.
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn save_committed(&self, log_id: &[u8]) -> Result<(), StorageError> {
        let mut batch = Batch::new();
        batch.put(COMMITTED, &encode_opaque(log_id));
        self.tail().put_synced_mark(&mut batch);
        self.write(&batch, Durability::Buffered)
    }

    /// The position saved by [`LogStore::save_committed`]; after a crash possibly an older one.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn read_committed(&self) -> Result<Option<Bytes>, StorageError> {
        let bytes = self.0.engine.get(COMMITTED)?;
        bytes.map(|bytes| decode_opaque(&bytes, "the committed mark")).transpose()
    }

    /// Replaces a record of Raft's own; durable on return.
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn save_metadata(&self, kind: LogMetadata, record: &[u8]) -> Result<(), StorageError> {
        let mut batch = Batch::new();
        batch.put(kind.key(), &encode_opaque(record));
        self.write(&batch, Durability::Synced)
    }

    /// The record saved by [`LogStore::save_metadata`].
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn read_metadata(&self, kind: LogMetadata) -> Result<Option<Bytes>, StorageError> {
        let bytes = self.0.engine.get(kind.key())?;
        bytes.map(|bytes| decode_opaque(&bytes, kind.name())).transpose()
    }

    /// Checks the disk state that a peer reports, and saves it if it is valid (durable on return). See
    /// [`crate::datadir::marker`].
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn check_peer(&self, node: u64, shown: DiskState) -> Result<DiskCheck, StorageError> {
        let mut peers = self.peers();
        let state = match peers.check(node, shown) {
            Ok(state) => state,
            Err(refusal) => return Ok(refusal),
        };
        if !peers.is_saved(node, &state) {
            self.save_peer(node, &state, Durability::Synced)?;
        }
        peers.insert(node, state);
        Ok(DiskCheck::Current)
    }

    /// As [`LogStore::check_peer`], but saves nothing, because the peer may be a copy of the member.
    pub fn compare_peer(&self, node: u64, shown: DiskState) -> DiskCheck {
        self.peers().check(node, shown).err().unwrap_or(DiskCheck::Current)
    }

    /// Records what a peer has acknowledged as durable; kept in memory and written from time to time.
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn record_peer_progress(
        &self,
        node: u64,
        progress: LogProgress,
    ) -> Result<(), StorageError> {
        // `check_peer` holds the lock during a sync. This runs on the leader's heartbeat path and must not
        // wait; the peer's next acknowledgement brings the same information.
        let Ok(mut peers) = self.0.peers.try_lock() else { return Ok(()) };
        match peers.record_progress(node, progress) {
            Some(state) => self.save_peer(node, &state, Durability::Buffered),
            None => Ok(()),
        }
    }

    /// Deletes the data of a removed peer; its id is never reused.
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn remove_peer(&self, node: u64) -> Result<(), StorageError> {
        self.peers().remove(node);
        let mut batch = Batch::new();
        batch.delete(&key_of(PEER, node));
        self.write(&batch, Durability::Buffered)
    }

    /// Syncs log and marker before a clean shutdown.
    ///
    /// # Errors
    /// As [`LogStore::sync`].
    pub fn close(&self) -> Result<(), StorageError> {
        self.sync()?;
        let mut marker = self.marker();
        let (last, digest) = {
            let tail = self.tail();
            (tail.last, tail.last_digest)
        };
        marker.record_log_end(last, digest)
    }

    /// See [`Engine::is_backlogged`].
    pub fn is_backlogged(&self) -> bool {
        self.0.engine.is_backlogged()
    }

    /// Batches, bytes and syncs since the log was opened.
    pub fn counters(&self) -> EngineCounters {
        self.0.engine.counters()
    }

    /// Removes the purged entries from the files; see [`Engine::rewrite`].
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn rewrite(&self) -> Result<Vec<std::path::PathBuf>, StorageError> {
        self.0.engine.rewrite(&[RECORD][..]..RECORDS_END)
    }

    fn tail(&self) -> MutexGuard<'_, LogTail> {
        self.0.tail.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lock order: vote, marker, tail.
    fn marker(&self) -> MutexGuard<'_, Marker> {
        self.0.marker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn peers(&self) -> MutexGuard<'_, KnownPeers> {
        self.0.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fail_points(&self) -> &FailPoints {
        self.0.datadir.fail_points()
    }

    fn check_running(&self) -> Result<(), StorageError> {
        if self.0.stopped.load(Ordering::Acquire) {
            return Err(StorageError::Stopped { path: self.0.datadir.log_dir() });
        }
        Ok(())
    }

    fn stop_on_error<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        if result.is_err() {
            self.0.stopped.store(true, Ordering::Release);
        }
        result
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), StorageError> {
        self.check_running()?;
        match self.0.engine.write(batch, durability) {
            Err(_) if self.fail_points().has_bug(SeededBug::WriteErrorSwallowed) => Ok(()),
            written => self.stop_on_error(written),
        }
    }

    fn save_peer(
        &self,
        node: u64,
        state: &DiskState,
        durability: Durability,
    ) -> Result<(), StorageError> {
        let mut batch = Batch::new();
        batch.put(&key_of(PEER, node), &state.encode());
        self.write(&batch, durability)
    }

    /// Log id and digest of the end of the log after a truncation to `last`.
    fn end_after_truncation(
        &self,
        tail: &LogTail,
        last: Option<u64>,
    ) -> Result<(Option<Bytes>, RecordDigest), StorageError> {
        let purged = tail.purged.as_ref();
        let refused = |(purged, _): &(u64, Bytes)| {
            StorageError::InvalidOperation(format!(
                "the log cannot end at {last:?}: it is purged up to {purged}"
            ))
        };
        let Some(index) = last else {
            return purged
                .map_or(Ok((None, RecordDigest::default())), |purged| Err(refused(purged)));
        };
        if index == tail.last {
            return Ok((tail.last_log_id.clone(), tail.last_digest));
        }
        match purged {
            Some(purged) if index < purged.0 => Err(refused(purged)),
            Some(purged) if index == purged.0 => {
                // The first record after the purge names the digest before it.
                let (_, previous) = decode_record(index + 1, &self.record_bytes(index + 1)?)?;
                Ok((Some(purged.1.clone()), previous))
            }
            _ => {
                let value = self.record_bytes(index)?;
                let (record, _) = decode_record(index, &value)?;
                Ok((Some(record.log_id), digest_of(&value)))
            }
        }
    }

    fn record_bytes(&self, index: u64) -> Result<Vec<u8>, StorageError> {
        let value = self.0.engine.get(&key_of(RECORD, index))?;
        value.ok_or_else(|| StorageError::corrupt("the log", format!("entry {index} is missing")))
    }
}
