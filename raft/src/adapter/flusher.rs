//! Group commit: one fsync for all waiting appends.
//!
//! Appends queue their completion callback here. The flusher takes all queued ones, syncs the log
//! once, and completes them together; appends that arrive meanwhile share the next sync.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::disk_timer::DiskTimer;
use super::fatal::{FatalErrorHook, report_fatal};
use crate::engine::types::TypeConfig;
use conclave_storage::LogStore;

/// The callback of an append, and since when it waits.
type PendingCompletion = (IOFlushed<TypeConfig>, Instant);

/// Queues completions for the sync thread or task, which ends when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Flusher {
    queue: mpsc::UnboundedSender<PendingCompletion>,
    oldest_wait_ms: Arc<AtomicU64>,
    sync_target: Arc<AtomicU64>,
    synced: Arc<watch::Sender<SyncProgress>>,
    pub(crate) timer: Arc<DiskTimer>,
}

/// How much of the log is on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SyncProgress {
    /// The last synced entry.
    index: u64,
    /// The lowest index to which the log was truncated since the current sync began. The entries
    /// after it may have been replaced.
    cut: u64,
}

impl SyncProgress {
    fn begin(&mut self) {
        self.cut = u64::MAX;
    }

    fn cut_after(&mut self, last: u64) {
        self.index = self.index.min(last);
        self.cut = self.cut.min(last);
    }

    fn end(&mut self, reached: u64) {
        self.index = self.index.max(reached.min(self.cut));
    }

    fn at(index: u64) -> watch::Sender<Self> {
        watch::Sender::new(Self { index, cut: u64::MAX })
    }
}

impl Flusher {
    fn new(
        log: &LogStore,
        hook: FatalErrorHook,
    ) -> (Self, LogSyncer, mpsc::UnboundedReceiver<PendingCompletion>) {
        let (queue, incoming) = mpsc::unbounded_channel();
        // Opening the log has synced all entries in it.
        let synced = Arc::new(SyncProgress::at(last_index(log)));
        let flusher = Self {
            queue,
            oldest_wait_ms: Arc::default(),
            sync_target: Arc::default(),
            synced,
            timer: Arc::default(),
        };
        let Self { oldest_wait_ms, sync_target, synced, timer, .. } = flusher.clone();
        (flusher, LogSyncer { hook, oldest_wait_ms, sync_target, synced, timer }, incoming)
    }

    /// Starts a flusher on its own thread, because an fsync blocks.
    ///
    /// Nothing waits for the thread, so it must not keep the log open: RocksDB aborts the process if a database is
    /// closed while the process exits.
    pub(crate) fn thread(log: &Arc<LogStore>, hook: FatalErrorHook) -> std::io::Result<Self> {
        let (flusher, syncer, mut incoming) = Self::new(log, hook);
        let log = Arc::downgrade(log);
        std::thread::Builder::new().name("raft-log-sync".to_owned()).spawn(move || {
            while let Some(first) = incoming.blocking_recv()
                && let Some(log) = log.upgrade()
            {
                syncer.timer.begin_sync();
                syncer.complete(log, take_all(first, &mut incoming));
            }
        })?;
        Ok(flusher)
    }

    /// Starts a flusher for simulations: a task that sleeps for the simulated delay.
    pub(crate) fn task(log: Arc<LogStore>, hook: FatalErrorHook, delay: Duration) -> Self {
        let (flusher, syncer, mut incoming) = Self::new(&log, hook);
        drop(tokio::spawn(async move {
            while let Some(first) = incoming.recv().await {
                let batch = take_all(first, &mut incoming);
                syncer.timer.begin_sync();
                tokio::time::sleep(delay).await;
                syncer.complete(Arc::clone(&log), batch);
            }
        }));
        flusher
    }

    /// A flusher that never syncs and reports everything as synced.
    #[cfg(test)]
    pub(crate) fn always_synced() -> Self {
        let (queue, _) = mpsc::unbounded_channel();
        let synced = Arc::new(SyncProgress::at(u64::MAX));
        Self {
            queue,
            oldest_wait_ms: Arc::default(),
            sync_target: Arc::default(),
            synced,
            timer: Arc::default(),
        }
    }

    /// Queues the completion of entries that are already written.
    pub(crate) fn push(&self, completion: IOFlushed<TypeConfig>) -> std::io::Result<()> {
        self.queue
            .send((completion, Instant::now()))
            .map_err(|_| std::io::Error::other("the log sync thread has exited"))
    }

    /// Waits until this node has synced its log up to `index`. A majority may have an entry before
    /// this node has synced it; if it were applied now, readers could see data that this node loses
    /// in a power cut.
    pub(crate) async fn wait_synced(&self, index: u64) {
        let mut synced = self.synced.subscribe();
        // This cannot fail: `self` keeps the sender.
        drop(synced.wait_for(|synced| synced.index >= index).await);
    }

    /// Whether this node has synced its log up to `index`.
    pub(crate) fn is_synced(&self, index: u64) -> bool {
        self.synced.borrow().index >= index
    }

    /// The last entry that the running sync covers; without one, the last sync.
    pub(crate) fn sync_target(&self) -> u64 {
        self.sync_target.load(Ordering::Relaxed)
    }

    /// Records that the log was truncated after `last`.
    pub(crate) fn log_truncated(&self, last: u64) {
        self.synced.send_modify(|synced| synced.cut_after(last));
    }

    /// How long the oldest append of the last sync waited for it.
    pub(crate) fn oldest_wait(&self) -> Duration {
        Duration::from_millis(self.oldest_wait_ms.load(Ordering::Relaxed))
    }
}

fn last_index(log: &LogStore) -> u64 {
    log.last().map_or(0, |(index, _)| index)
}

fn take_all(
    first: PendingCompletion,
    incoming: &mut mpsc::UnboundedReceiver<PendingCompletion>,
) -> Vec<PendingCompletion> {
    let mut batch = vec![first];
    while let Ok(next) = incoming.try_recv() {
        batch.push(next);
    }
    batch
}

/// What the thread or task of a [`Flusher`] needs.
struct LogSyncer {
    hook: FatalErrorHook,
    oldest_wait_ms: Arc<AtomicU64>,
    sync_target: Arc<AtomicU64>,
    synced: Arc<watch::Sender<SyncProgress>>,
    timer: Arc<DiskTimer>,
}

impl LogSyncer {
    /// Syncs the log once for all of these appends, and completes them.
    fn complete(&self, log: Arc<LogStore>, batch: Vec<PendingCompletion>) {
        let oldest = batch.first().map_or(Duration::ZERO, |(_, since)| since.elapsed());
        let oldest = u64::try_from(oldest.as_millis()).unwrap_or(u64::MAX);
        self.oldest_wait_ms.store(oldest, Ordering::Relaxed);
        let result = self.sync(&log).map_err(|error| report_fatal(&self.hook, error));
        self.timer.end_sync();
        // Whoever waits for a completion may close the log next.
        drop(log);
        for (completion, _) in batch {
            completion.io_completed(match &result {
                Ok(()) => Ok(()),
                Err(error) => Err(std::io::Error::new(error.kind(), error.to_string())),
            });
        }
    }

    /// Syncs the log, and publishes the last entry appended before the sync.
    fn sync(&self, log: &LogStore) -> Result<(), conclave_storage::StorageError> {
        self.synced.send_modify(SyncProgress::begin);
        let reached = last_index(log);
        self.sync_target.store(reached, Ordering::Relaxed);
        log.sync()?;
        self.synced.send_modify(|synced| synced.end(reached));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_appended_after_truncation_are_not_marked_synced() {
        let mut synced = SyncProgress { index: 80, cut: u64::MAX };
        synced.begin();
        synced.end(100);
        assert_eq!(synced.index, 100);
        // Truncated during a sync that began with 120 entries.
        synced.begin();
        synced.cut_after(90);
        synced.end(120);
        assert_eq!(synced.index, 90);
        // Truncated below the last synced entry.
        synced.begin();
        synced.end(95);
        synced.cut_after(85);
        assert_eq!(synced.index, 85);
        synced.begin();
        synced.end(86);
        assert_eq!(synced.index, 86);
    }
}
