//! RocksDB as an [`Engine`], with one column family for each database.
//!
//! After a crash a database holds a prefix of what was written, without gaps. The state database has no
//! write-ahead log: it recovers to its last flush, and the Raft log replays the rest. The log database must
//! open completely; [`crate::log`] decides when it may drop a torn tail.
//!
//! Background errors are never resumed: the first failed write stops the engine and the node, and the
//! next start verifies the data.
//!
//! Compactions give each table its own files. The history and the audit chain grow only at their end, so their
//! files are then rarely rewritten.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::properties::{
    ACTUAL_DELAYED_WRITE_RATE, NUM_IMMUTABLE_MEM_TABLE, PropName, num_files_at_level,
};
use rocksdb::{
    BlockBasedOptions, BottommostLevelCompaction, Cache, CompactOptions, DB, DBCompressionType,
    DBRecoveryMode, Env, ErrorKind, Options, ReadOptions, Snapshot, WriteBatch, WriteOptions,
};

use super::compaction_pacer::CompactionPacer;
use super::{
    Batch, BatchWrite, Durability, Engine, EngineCounters, EngineSnapshot, KEYS_END, Profile,
    RowVisitor,
};
use crate::error::StorageError;
use crate::util::background::at_low_priority;

/// Block cache of the state database.
const STATE_CACHE_BYTES: usize = 32 << 20;
/// Memtable size of the state database, in MiB: enough for the usual entries between two snapshots.
const STATE_MEMTABLE_MIB: Range<usize> = 44..56;
/// Memtable size of the log database, in MiB: entries purged before it is full never reach a table file.
const LOG_MEMTABLE_MIB: Range<usize> = 32..64;
const LOG_CACHE_BYTES: usize = 8 << 20;
/// Writes block while this many full memtables wait for their flush.
const MEMTABLES_MAX: u8 = 3;
/// Every flushed file spans all tables, so each compaction of level 0 rewrites the whole next level. That is kept
/// small, and so are the files below it.
const BASE_LEVEL_BYTES: u64 = 32 << 20;
const TABLE_FILE_BYTES: u64 = 32 << 20;
/// With so many files in level 0 compactions are behind. They start at 4; RocksDB delays writes at 20.
const LEVEL_0_FILES_BEHIND: u64 = 8;
/// The backlog is checked once for so many bytes written: that takes a lock which background threads hold, too.
const BACKLOG_CHECK_BYTES: u64 = 1 << 20;

/// Options for which the crate has no setter. The insert hint works for each table (the first byte of a
/// key), since many tables only grow at their end. Compactions give each table files of its own, so that the rows
/// of such tables move down the levels without being rewritten.
/// `track_and_verify_wals` records the length and end of each write-ahead log in the next one, so that a
/// missing or truncated log file counts as damage and later writes are not applied over the gap. RocksDB
/// marks it as experimental, but the stable `track_and_verify_wals_in_manifest` covers only logs that were synced and
/// closed. The tests in `wal_gaps.rs` check this behavior for each new version of RocksDB.
const EXTRA_OPTIONS: &str = "max_bgerror_resume_count=0;track_and_verify_wals=true;\
    memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.1;\
    sst_partitioner_factory={id=SstPartitionerFixedPrefixFactory;length=1}";

/// A row that does not fit into a block starts the next one. By default it is appended unless the block is nearly
/// full, and each read of the rows before it then has to decompress it.
const EXTRA_BLOCK_OPTIONS: &str = "block_based_table_factory={block_size_deviation=99}";

/// The manifest names the first and last key of every file that it has ever listed. This starts a new one at each change.
const SHORT_MANIFEST: &str = "max_manifest_file_size=1;max_manifest_space_amp_pct=0";

const NO_SUCH_FILE: &str = "No such file or directory";

/// One open RocksDB.
pub struct RocksEngine {
    db: DB,
    folder: PathBuf,
    has_wal: bool,
    stopped: AtomicBool,
    writes: AtomicU64,
    bytes: AtomicU64,
    syncs: AtomicU64,
    /// The value of `bytes` from which on the backlog must be checked again.
    next_backlog_check: AtomicU64,
    pacer: CompactionPacer,
}

impl RocksEngine {
    /// Opens the database in a directory; creates it if missing.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`] when files are damaged or missing, [`StorageError::Database`] otherwise.
    pub fn open(folder: &Path, profile: Profile) -> Result<Self, StorageError> {
        let fault = |error| storage_error(folder, &error);
        let mut options = options(profile).map_err(fault)?;
        let pacer = CompactionPacer::default();
        options.set_compaction_filter_factory(pacer.clone());
        start_background_threads().map_err(fault)?;
        ensure_current_exists(folder)?;
        // A damaged log is opened again without its end, which a passing I/O error must not cause.
        let classify = if has_wal(profile) { open_error } else { read_error };
        let db = DB::open(&options, folder).map_err(|error| classify(folder, &error))?;
        Ok(Self::new(db, folder, profile, pacer))
    }

    fn new(db: DB, folder: &Path, profile: Profile, pacer: CompactionPacer) -> Self {
        Self {
            db,
            folder: folder.to_owned(),
            has_wal: has_wal(profile),
            stopped: AtomicBool::new(false),
            writes: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            syncs: AtomicU64::new(0),
            next_backlog_check: AtomicU64::new(0),
            pacer,
        }
    }

    fn property(&self, name: &PropName) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }

    fn check_running(&self) -> Result<(), StorageError> {
        if self.stopped.load(Ordering::Acquire) {
            return Err(StorageError::Stopped { path: self.folder.clone() });
        }
        Ok(())
    }

    fn stop(&self, error: &rocksdb::Error) -> StorageError {
        self.stopped.store(true, Ordering::Release);
        open_error(&self.folder, error)
    }
}

self_cell::self_cell!(
    struct RocksSnapshot {
        owner: Arc<RocksEngine>,
        #[covariant]
        dependent: Snapshot,
    }
);

impl EngineSnapshot for RocksSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        let value = self.borrow_dependent().get(key);
        value.map_err(|error| read_error(&self.borrow_owner().folder, &error))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.set_snapshot(self.borrow_dependent());
        self.borrow_owner().scan_with(options, from..to, visit)
    }
}

impl RocksEngine {
    fn scan_with(
        &self,
        options: ReadOptions,
        keys: Range<&[u8]>,
        visit: &mut RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        scan(&self.db, options, keys, visit)?.map_err(|error| read_error(&self.folder, &error))
    }
}

impl Engine for RocksEngine {
    fn snapshot(self: Arc<Self>) -> Box<dyn EngineSnapshot> {
        Box::new(RocksSnapshot::new(self, |engine| engine.db.snapshot()))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.db.get(key).map_err(|error| read_error(&self.folder, &error))
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        let mut options = ReadOptions::default();
        options.set_readahead_size(1 << 20);
        self.scan_with(options, from..to, visit)
    }

    fn scan_stored(&self, from: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        self.scan_with(stored_rows(), from..KEYS_END, visit)
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), StorageError> {
        self.check_running()?;
        let mut writes = WriteBatch::with_capacity_bytes(batch.bytes() + 16 * batch.len() + 16);
        for write in batch.iter() {
            match write {
                BatchWrite::Put(key, value) => writes.put(key, value),
                BatchWrite::Delete(key) => writes.delete(key),
                BatchWrite::DeleteRange(from, to) => writes.delete_range(from, to),
            }
        }
        let mut options = WriteOptions::default();
        options.disable_wal(!self.has_wal);
        self.db.write_opt(writes, &options).map_err(|error| self.stop(&error))?;
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(batch.bytes() as u64, Ordering::Relaxed);
        if durability == Durability::Synced { self.sync() } else { Ok(()) }
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.check_running()?;
        let synced = if self.has_wal { self.db.flush_wal(true) } else { self.db.flush() };
        synced.map_err(|error| self.stop(&error))?;
        // Syncing a deleted file succeeds, but makes nothing durable.
        if matches!(self.folder.join("CURRENT").try_exists(), Ok(false)) {
            self.stopped.store(true, Ordering::Release);
            return Err(StorageError::deleted(&self.folder));
        }
        self.syncs.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn checkpoint(&self, folder: &Path) -> Result<(), StorageError> {
        self.check_running()?;
        // The checkpoint flushes the memtable first: with it, the database itself is durable up to
        // at least the moment of the copy.
        Checkpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(folder))
            .map_err(|error| self.stop(&error))
    }

    fn rewrite(&self, keys: Range<&[u8]>) -> Result<Vec<PathBuf>, StorageError> {
        self.check_running()?;
        // The flush also removes the write-ahead log.
        self.db.flush().map_err(|error| self.stop(&error))?;
        let fault = |error: std::io::Error| StorageError::Database {
            path: self.folder.clone(),
            message: error.to_string(),
        };
        // The directory also has the files that were replaced earlier and are still being scanned.
        let entries = std::fs::read_dir(&self.folder).map_err(fault)?;
        let mut old = entries
            .map(|entry| Ok(entry?.path()))
            .collect::<Result<BTreeSet<_>, _>>()
            .map_err(fault)?;
        old.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));

        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        self.db.compact_range_opt(Some(keys.start), Some(keys.end), &options);
        // A failed compaction reports no error, but its files stay in the result.
        for file in self.db.live_files().map_err(|error| storage_error(&self.folder, &error))? {
            if file.start_key.as_deref() >= Some(keys.end)
                || file.end_key.as_deref() < Some(keys.start)
            {
                old.remove(&self.folder.join(file.name.trim_start_matches('/')));
            }
        }
        Ok(old.into_iter().collect())
    }

    fn ensure_files_exist(&self) -> Result<(), StorageError> {
        let live = || self.db.live_files().map_err(|error| storage_error(&self.folder, &error));
        for file in live()? {
            let path = self.folder.join(file.name.trim_start_matches('/'));
            // A compaction may have replaced it meanwhile.
            if matches!(path.try_exists(), Ok(false))
                && live()?.iter().any(|other| other.name == file.name)
            {
                return Err(StorageError::corrupt(path.display().to_string(), "it is missing"));
            }
        }
        ensure_current_exists(&self.folder)
    }

    fn is_backlogged(&self) -> bool {
        let bytes = self.bytes.load(Ordering::Relaxed);
        if bytes < self.next_backlog_check.load(Ordering::Relaxed) {
            return false;
        }
        let is_delayed = self.property(ACTUAL_DELAYED_WRITE_RATE) > 0;
        let level_0_files = self.property(&num_files_at_level(0));
        self.pacer.set_behind(is_delayed || level_0_files >= LEVEL_0_FILES_BEHIND);
        let is_backlogged =
            is_delayed || self.property(NUM_IMMUTABLE_MEM_TABLE) + 1 >= u64::from(MEMTABLES_MAX);
        if !is_backlogged {
            self.next_backlog_check.store(bytes + BACKLOG_CHECK_BYTES, Ordering::Relaxed);
        }
        is_backlogged
    }

    fn counters(&self) -> EngineCounters {
        EngineCounters {
            writes: self.writes.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
            syncs: self.syncs.load(Ordering::Relaxed),
        }
    }
}

/// Scans the database in a directory, which is opened read-only.
pub(crate) fn scan_read_only(
    folder: &Path,
    keys: Range<&[u8]>,
    visit: &mut RowVisitor<'_>,
) -> Result<(), StorageError> {
    let fault = |error| storage_error(folder, &error);
    let options = options(Profile::State).map_err(fault)?;
    let db = DB::open_for_read_only(&options, folder, false)
        .map_err(|error| open_error(folder, &error))?;
    scan(&db, ReadOptions::default(), keys, visit)?.map_err(fault)
}

/// For a scan that reads every block, as a compaction does.
pub(super) fn stored_rows() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    options.set_readahead_size(1 << 20);
    #[expect(deprecated, reason = "nothing else keeps a scan from skipping deleted ranges")]
    options.set_ignore_range_deletions(true);
    options
}

/// The outer error is that of `visit`.
fn scan(
    db: &DB,
    mut options: ReadOptions,
    keys: Range<&[u8]>,
    visit: &mut RowVisitor<'_>,
) -> Result<Result<(), rocksdb::Error>, StorageError> {
    options.set_iterate_upper_bound(keys.end);
    // A scan must not push secret values out of the cache.
    options.fill_cache(false);
    let mut rows = db.raw_iterator_opt(options);
    rows.seek(keys.start);
    while let Some((key, value)) = rows.item() {
        if visit(key, value)? == ControlFlow::Break(()) {
            return Ok(Ok(()));
        }
        rows.next();
    }
    Ok(rows.status())
}

/// Starts the threads that flush and compact for all databases of the process, unless they run.
fn start_background_threads() -> Result<(), rocksdb::Error> {
    at_low_priority(|| {
        let mut env = Env::new()?;
        env.set_high_priority_background_threads(1);
        // One for the log and one for the state, so that neither waits for the pauses of the other.
        env.set_low_priority_background_threads(2);
        Ok(())
    })
}

const fn has_wal(profile: Profile) -> bool {
    matches!(profile, Profile::Log | Profile::TornLog)
}

pub(crate) fn options(profile: Profile) -> Result<Options, rocksdb::Error> {
    // These come first, because the call returns a new set of options.
    let mut options = Options::default().get_options_from_string(EXTRA_OPTIONS)?;
    options.create_if_missing(true);
    // A torn write may have its full length, which only `PointInTime` tolerates. The state of an
    // earlier release has a write-ahead log, too.
    options.set_wal_recovery_mode(match profile {
        Profile::Log => DBRecoveryMode::AbsoluteConsistency,
        Profile::TornLog | Profile::State | Profile::Copy => DBRecoveryMode::PointInTime,
    });
    options.set_recycle_log_file_num(0);
    options.set_track_and_verify_wals_in_manifest(true);
    options.set_paranoid_checks(true);
    options.set_max_background_jobs(2);
    options.set_max_write_buffer_number(MEMTABLES_MAX.into());
    options.set_max_bytes_for_level_base(BASE_LEVEL_BYTES);
    options.set_target_file_size_base(TABLE_FILE_BYTES);
    // With a compaction filter the default is to rewrite every file once a month.
    options.set_periodic_compaction_seconds(0);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(8 << 20);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options.set_bytes_per_sync(1 << 20);
    options.set_max_open_files(512);

    let mut blocks = BlockBasedOptions::default();
    blocks.set_format_version(6);
    match profile {
        Profile::Log | Profile::TornLog => {
            blocks.set_block_cache(&Cache::new_lru_cache(LOG_CACHE_BYTES));
            blocks.set_block_size(16 << 10);
            options.set_write_buffer_size(memtable_bytes(LOG_MEMTABLE_MIB));
            options.set_compression_type(DBCompressionType::None);
        }
        Profile::State | Profile::Copy => {
            blocks.set_block_cache(&Cache::new_lru_cache(STATE_CACHE_BYTES));
            // A read that misses the cache decompresses a whole block.
            blocks.set_block_size(4 << 10);
            blocks.set_bloom_filter(10.0, false);
            options.set_write_buffer_size(memtable_bytes(STATE_MEMTABLE_MIB));
            options.set_compression_type(DBCompressionType::Lz4);
        }
    }
    options.set_block_based_table_factory(&blocks);
    if profile == Profile::Copy {
        options = options.get_options_from_string(SHORT_MANIFEST)?;
    }
    options.get_options_from_string(EXTRA_BLOCK_OPTIONS)
}

/// A random size in the range. All voters write the same bytes, and with equal sizes they would all flush
/// at the same time.
fn memtable_bytes(mib: Range<usize>) -> usize {
    let [share, ..] = RandomState::new().hash_one(0_u8).to_be_bytes();
    (mib.start << 20) + (mib.len() << 20) / 256 * usize::from(share)
}

/// For a read, a bad sector or a lost file is damage too. RocksDB passes on only the text of the system's error.
pub(crate) fn read_error(folder: &Path, error: &rocksdb::Error) -> StorageError {
    const LOST: [&str; 3] = ["Input/output error", "I/O error", NO_SUCH_FILE];
    // These result from a flipped bit in a part of a file that has no checksum.
    let is_unreadable = matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::NotSupported | ErrorKind::InvalidArgument
    );
    if is_unreadable || LOST.iter().any(|reason| error.as_ref().ends_with(reason)) {
        return corruption(folder, error);
    }
    storage_error(folder, error)
}

/// Without this file, RocksDB would create an empty database and delete the tables.
fn ensure_current_exists(folder: &Path) -> Result<(), StorageError> {
    let has_data = |entry: std::fs::DirEntry| {
        entry.path().extension().is_some_and(|it| it == "sst" || it == "log")
    };
    if matches!(folder.join("CURRENT").try_exists(), Ok(false))
        && std::fs::read_dir(folder).is_ok_and(|entries| entries.flatten().any(has_data))
    {
        let what = format!("database {}", folder.display());
        return Err(StorageError::corrupt(what, "its file CURRENT is missing"));
    }
    Ok(())
}

fn corruption(folder: &Path, error: &rocksdb::Error) -> StorageError {
    StorageError::corrupt(format!("database {}", folder.display()), error.to_string())
}

/// A missing file is damage.
fn open_error(folder: &Path, error: &rocksdb::Error) -> StorageError {
    if error.as_ref().ends_with(NO_SUCH_FILE) {
        return corruption(folder, error);
    }
    storage_error(folder, error)
}

fn storage_error(folder: &Path, error: &rocksdb::Error) -> StorageError {
    if error.kind() == ErrorKind::Corruption {
        return corruption(folder, error);
    }
    StorageError::Database { path: folder.to_owned(), message: error.to_string() }
}

#[cfg(test)]
mod tests {
    use rocksdb::WaitForCompactOptions;

    use super::*;

    #[test]
    fn database_is_backlogged_from_one_memtable_before_writes_block_until_the_flush() {
        let folder = tempfile::tempdir().unwrap();
        let mut options = options(Profile::State).unwrap();
        options.set_write_buffer_size(1 << 20);
        // No flush starts by itself.
        options.set_max_write_buffer_number(9);
        options.set_min_write_buffer_number_to_merge(8);
        let db = DB::open(&options, folder.path()).unwrap();
        let engine =
            RocksEngine::new(db, folder.path(), Profile::State, CompactionPacer::default());
        // Each write fills a memtable, which the next one replaces.
        let after_each_write = [0, 1, 2].map(|key| {
            let mut batch = Batch::new();
            batch.put(&[key], &vec![key; 2 << 20]);
            engine.write(&batch, Durability::Buffered).unwrap();
            engine.is_backlogged()
        });
        assert_eq!(after_each_write, [false, false, true]);
        assert!(engine.is_backlogged(), "it stays so without further writes");
        engine.sync().unwrap();
        assert!(!engine.is_backlogged());
    }

    /// Writes a row to each of three tables, and flushes them into one file.
    fn flush_rows(engine: &RocksEngine, row: u8) {
        let mut batch = Batch::new();
        for table in 1..=3 {
            batch.put(&[table, row], &vec![row; 1 << 20]);
        }
        engine.write(&batch, Durability::Synced).unwrap();
    }

    #[test]
    fn compaction_keeps_every_row_and_gives_each_table_its_own_file() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), Profile::State).unwrap();
        (0..4).for_each(|row| flush_rows(&engine, row));
        engine.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
        let files = engine.db.live_files().unwrap().into_iter();
        let found: BTreeSet<_> =
            files.map(|file| (file.start_key, file.end_key, file.num_entries)).collect();
        let expected = [1, 2, 3].map(|table| (Some(vec![table, 0]), Some(vec![table, 3]), 4));
        assert_eq!(found, expected.into());
    }

    #[test]
    fn compactions_make_no_pauses_while_files_pile_up() {
        let folder = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(folder.path(), Profile::State).unwrap();
        let is_behind_after = |row| {
            flush_rows(&engine, row);
            assert!(!engine.is_backlogged(), "writes are not slowed down yet");
            engine.pacer.is_behind()
        };
        engine.db.set_options(&[("disable_auto_compactions", "true")]).unwrap();
        assert_eq!((1..=9).find(|row| is_behind_after(*row)), Some(8));
        engine.db.compact_range::<&[u8], &[u8]>(None, None);
        assert!(!is_behind_after(9));
    }

    #[test]
    fn memtable_sizes_differ_within_their_range() {
        let sizes: BTreeSet<usize> = (0..100).map(|_| memtable_bytes(32..64)).collect();
        assert!(sizes.len() > 10, "{sizes:?}");
        assert!(sizes.iter().all(|bytes| (32 << 20..64 << 20).contains(bytes)), "{sizes:?}");
    }
}
