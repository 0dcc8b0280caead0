//! Writes a large batch on another thread, so that the entries after it need not wait.
//!
//! Meanwhile, their batches are queued, and readers get an overlay. The database receives every batch whole and in
//! order, so after a crash it is merely older, as it always may be.

mod overlay;
mod sorted;

use std::mem::take;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use self::overlay::Overlay;
pub(crate) use self::sorted::SortedBatch;
use crate::engine::{Batch, Durability, Engine, EngineCounters, EngineSnapshot, RowVisitor};
use crate::error::StorageError;
use crate::util::background::spawn_at_low_priority;

/// A batch within both limits takes about a millisecond, and is written at once.
const INLINE_WRITES_MAX: usize = 1024;
const INLINE_BYTES_MAX: usize = 1 << 20;
/// With a longer queue, the database counts as backlogged.
const QUEUE_BYTES_MAX: usize = 64 << 20;

/// An engine with one writer at a time.
pub(crate) struct WriteBehind {
    engine: Arc<dyn Engine>,
    folder: PathBuf,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    backlog: Mutex<Backlog>,
    settled: Condvar,
}

#[derive(Default)]
struct Backlog {
    /// `None` if the database has every write.
    overlay: Option<Overlay>,
    queue: Batch,
    /// The error that has ended the thread. The overlay then stays.
    failure: Option<String>,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes the large batch, and then the queue until that is empty.
    fn drain(&self, engine: Arc<dyn Engine>, large: &Batch) {
        let mut written = engine.write(large, Durability::Buffered);
        let mut backlog = self.lock();
        while written.is_ok() && !backlog.queue.is_empty() {
            let queued = take(&mut backlog.queue);
            drop(backlog);
            written = engine.write(&queued, Durability::Buffered);
            backlog = self.lock();
        }
        // The owner may close the database as soon as the lock is released.
        drop(engine);
        match written {
            Ok(()) => backlog.overlay = None,
            Err(error) => backlog.failure = Some(error.to_string()),
        }
        self.settled.notify_all();
    }
}

impl WriteBehind {
    pub(crate) fn new(engine: Arc<dyn Engine>, folder: &Path) -> Self {
        Self { engine, folder: folder.to_owned(), shared: Arc::default() }
    }

    /// Writes both batches as one. `garbage` is dropped afterward, on the same thread.
    pub(crate) fn write_large(
        &self,
        mut large: SortedBatch,
        rest: &Batch,
        garbage: impl Send + 'static,
    ) -> Result<(), StorageError> {
        large.batch.append(rest);
        if large.batch.len() <= INLINE_WRITES_MAX && large.batch.bytes() <= INLINE_BYTES_MAX {
            return self.write(&large.batch, Durability::Buffered);
        }
        self.settle()?;
        let (engine, large) = (Arc::clone(&self.engine), Arc::new(large));
        let mut overlay = Overlay::new(Arc::clone(&engine).snapshot().into(), Arc::clone(&large));
        overlay.write(rest);
        self.shared.lock().overlay = Some(overlay);
        let shared = Arc::clone(&self.shared);
        spawn_at_low_priority(move || {
            shared.drain(engine, &large.batch);
            drop(garbage);
        });
        Ok(())
    }

    /// Waits until the database has every write that has returned.
    pub(crate) fn settle(&self) -> Result<(), StorageError> {
        let is_busy =
            |backlog: &mut Backlog| backlog.overlay.is_some() && backlog.failure.is_none();
        let backlog = self.shared.settled.wait_while(self.shared.lock(), is_busy);
        self.check(&backlog.unwrap_or_else(PoisonError::into_inner))
    }

    fn check(&self, backlog: &Backlog) -> Result<(), StorageError> {
        match backlog.failure.clone() {
            Some(message) => Err(StorageError::Database { path: self.folder.clone(), message }),
            None => Ok(()),
        }
    }

    fn overlay(&self) -> Option<Overlay> {
        self.shared.lock().overlay.clone()
    }
}

impl Drop for WriteBehind {
    fn drop(&mut self) {
        if self.settle().is_err() {
            self.shared.lock().overlay = None;
        }
    }
}

impl Engine for WriteBehind {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.overlay().map_or_else(|| self.engine.get(key), |overlay| overlay.get(key))
    }

    fn snapshot(self: Arc<Self>) -> Box<dyn EngineSnapshot> {
        match self.overlay() {
            Some(overlay) => Box::new(overlay),
            None => Arc::clone(&self.engine).snapshot(),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        match self.overlay() {
            Some(overlay) => overlay.scan(from, to, visit),
            None => self.engine.scan(from, to, visit),
        }
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<(), StorageError> {
        let mut backlog = self.shared.lock();
        self.check(&backlog)?;
        let Some(overlay) = &mut backlog.overlay else {
            drop(backlog);
            return self.engine.write(batch, durability);
        };
        overlay.write(batch);
        backlog.queue.append(batch);
        drop(backlog);
        if durability == Durability::Synced { self.sync() } else { Ok(()) }
    }

    fn sync(&self) -> Result<(), StorageError> {
        self.settle()?;
        self.engine.sync()
    }

    fn checkpoint(&self, folder: &Path) -> Result<(), StorageError> {
        self.settle()?;
        self.engine.checkpoint(folder)
    }

    fn rewrite(&self, keys: Range<&[u8]>) -> Result<Vec<PathBuf>, StorageError> {
        self.settle()?;
        self.engine.rewrite(keys)
    }

    fn ensure_files_exist(&self) -> Result<(), StorageError> {
        self.engine.ensure_files_exist()
    }

    fn is_backlogged(&self) -> bool {
        let queued = self.shared.lock().queue.bytes();
        queued > QUEUE_BYTES_MAX || self.engine.is_backlogged()
    }

    fn counters(&self) -> EngineCounters {
        self.engine.counters()
    }
}

#[cfg(test)]
mod tests;
