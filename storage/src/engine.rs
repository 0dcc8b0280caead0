//! The key-value database behind a trait: ordered keys, atomic batches, group sync, consistent scans
//! and checkpoints. Implemented by [`crate::engine::rocks`] and [`crate::disk::sim`].

mod compaction_pacer;
pub mod rocks;
pub(crate) mod table_check;

use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::StorageError;

/// Greater than every key.
pub(crate) const KEYS_END: &[u8] = &[0xff];

/// Whether a write must be on the disk before the call returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Readable on return; on the disk after the next [`Engine::sync`].
    Buffered,
    /// On the disk on return, and with it every write before it.
    Synced,
}

/// What a database is used for; selects its tuning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// The Raft log: small appends, synced soon, purged early, read in order.
    Log,
    /// The same, but a damaged tail of the write-ahead log is dropped at open.
    TornLog,
    /// The state machine: long-lived rows, point reads, rare syncs. Even the end of the process may lose
    /// unsynced writes.
    State,
    /// The same, but the names of deleted rows must not stay in any file.
    Copy,
}

/// Work done since the engine was opened, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct EngineCounters {
    /// Batches written.
    pub writes: u64,
    /// Bytes of keys and values in them.
    pub bytes: u64,
    /// Syncs that reached the disk.
    pub syncs: u64,
}

/// Called for each row of a scan; `Break` ends the scan.
pub type RowVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StorageError> + 'a;

/// The rows of a database at one moment. Later writes do not change them.
pub trait EngineSnapshot: Send + Sync {
    /// The value of a key.
    ///
    /// # Errors
    /// [`StorageError::Database`] or [`StorageError::Corrupt`].
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError>;

    /// Visits the rows with `from <= key < to` in order.
    ///
    /// # Errors
    /// The error of the database or of the visitor.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError>;
}

/// A database in one directory.
pub trait Engine: Send + Sync + 'static {
    /// The value of a key.
    ///
    /// # Errors
    /// [`StorageError::Database`] or [`StorageError::Corrupt`].
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError>;

    /// The rows as they are now.
    fn snapshot(self: Arc<Self>) -> Box<dyn EngineSnapshot>;

    /// Visits the rows with `from <= key < to` in order, from a consistent view at the time of the call.
    ///
    /// # Errors
    /// The error of the database or of the visitor.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError>;

    /// Visits every row from this key on, including those of deleted ranges that are still in the files.
    ///
    /// # Errors
    /// As [`Engine::scan`].
    fn scan_stored(&self, from: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        self.scan(from, KEYS_END, visit)
    }

    /// Writes a batch atomically.
    ///
    /// # Errors
    /// [`StorageError::Database`] for the first write that fails, [`StorageError::Stopped`] for all after it.
    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), StorageError>;

    /// Makes every write that returned before this call durable.
    ///
    /// # Errors
    /// As [`Engine::write`]. A failed sync is never retried.
    fn sync(&self) -> Result<(), StorageError>;

    /// Writes a consistent copy of the database into a new directory, and makes the database itself
    /// durable up to the same point. Writers are not blocked.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn checkpoint(&self, folder: &Path) -> Result<(), StorageError>;

    /// Rewrites the files that hold these keys, without the deleted rows that no snapshot can see. Returns the old
    /// files, which remain until the scans that use them have ended.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn rewrite(&self, keys: Range<&[u8]>) -> Result<Vec<PathBuf>, StorageError>;

    /// Checks that no table was deleted, which reads do not notice while the file is open.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    fn ensure_files_exist(&self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Whether flushes or compactions are so far behind that [`Engine::write`] may soon block. Writers call it
    /// regularly, which also tells compactions when to run at full speed.
    fn is_backlogged(&self) -> bool;

    /// Work done since the engine was opened.
    fn counters(&self) -> EngineCounters;
}

/// Writes that are applied atomically. Keys and values share one buffer, to save allocations.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Batch {
    buffer: Vec<u8>,
    writes: Vec<(WriteKind, usize, usize)>,
}

/// The numbers are part of the running digest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WriteKind {
    Put = 0,
    Delete = 1,
    DeleteRange = 2,
}

/// One write of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchWrite<'a> {
    /// Insert or overwrite.
    Put(&'a [u8], &'a [u8]),
    /// Delete one key.
    Delete(&'a [u8]),
    /// Delete `from <= key < to`.
    DeleteRange(&'a [u8], &'a [u8]),
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Inserts or overwrites; both closures append to the batch's own buffer.
    ///
    /// # Errors
    /// The error of a closure; the batch is then unchanged.
    pub fn put_with<E>(
        &mut self,
        key: impl FnOnce(&mut Vec<u8>),
        value: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let start = self.buffer.len();
        key(&mut self.buffer);
        let key_end = self.buffer.len();
        if let Err(error) = value(&mut self.buffer) {
            self.buffer.truncate(start);
            return Err(error);
        }
        self.writes.push((WriteKind::Put, key_end, self.buffer.len()));
        Ok(())
    }

    /// Inserts or overwrites.
    pub fn put(&mut self, key: &[u8], value: &[u8]) {
        self.push(WriteKind::Put, key, value);
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: &[u8]) {
        self.push(WriteKind::Delete, key, &[]);
    }

    /// Deletes the key that the closure appends to the batch's own buffer.
    pub fn delete_with(&mut self, key: impl FnOnce(&mut Vec<u8>)) {
        key(&mut self.buffer);
        let end = self.buffer.len();
        self.writes.push((WriteKind::Delete, end, end));
    }

    /// Deletes all keys of a range.
    pub fn delete_range(&mut self, range: Range<&[u8]>) {
        self.push(WriteKind::DeleteRange, range.start, range.end);
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// How many writes there are.
    pub fn len(&self) -> usize {
        self.writes.len()
    }

    /// Bytes of keys and values.
    pub fn bytes(&self) -> usize {
        self.buffer.len()
    }

    /// The writes in order.
    pub fn iter(&self) -> impl Iterator<Item = BatchWrite<'_>> {
        (0..self.len()).map(|position| self.get(position))
    }

    /// Appends the writes of another batch.
    pub(crate) fn append(&mut self, other: &Self) {
        let offset = self.buffer.len();
        self.buffer.extend_from_slice(&other.buffer);
        let writes = other.writes.iter();
        self.writes
            .extend(writes.map(|(write, middle, end)| (*write, middle + offset, end + offset)));
    }

    /// Makes room for so many more writes and bytes.
    pub(crate) fn reserve(&mut self, writes: usize, bytes: usize) {
        self.writes.reserve(writes);
        self.buffer.reserve(bytes);
    }

    #[inline]
    pub(crate) fn get(&self, position: usize) -> BatchWrite<'_> {
        let (write, middle, end) = self.writes[position];
        let (first, second) =
            (&self.buffer[self.start(position)..middle], &self.buffer[middle..end]);
        match write {
            WriteKind::Put => BatchWrite::Put(first, second),
            WriteKind::Delete => BatchWrite::Delete(first),
            WriteKind::DeleteRange => BatchWrite::DeleteRange(first, second),
        }
    }

    /// The kind of a write, the length of its key, and its key followed by its value.
    #[inline]
    pub(crate) fn get_raw(&self, position: usize) -> (u8, usize, &[u8]) {
        let (start, (write, middle, end)) = (self.start(position), self.writes[position]);
        (write as u8, middle - start, &self.buffer[start..end])
    }

    /// The key and the value of a write.
    pub(crate) fn get_mut(&mut self, position: usize) -> (&mut [u8], &mut [u8]) {
        let (start, (_, middle, end)) = (self.start(position), self.writes[position]);
        self.buffer[start..end].split_at_mut(middle - start)
    }

    fn start(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |previous| self.writes[previous].2)
    }

    /// Clears the batch and keeps its memory.
    pub fn clear(&mut self) {
        self.buffer.clear();
        self.writes.clear();
    }

    fn push(&mut self, write: WriteKind, first: &[u8], second: &[u8]) {
        self.buffer.extend_from_slice(first);
        let middle = self.buffer.len();
        self.buffer.extend_from_slice(second);
        self.writes.push((write, middle, self.buffer.len()));
    }
}
