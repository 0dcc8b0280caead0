//! The spool: this node's local files of audit records, written before a response is sent.
//!
//! ```text
//! <data>/audit/spool-<start ms>-<number>.jsonl     one JSON object a line: {"seq":N,"node":ID,…}
//! ```
//! Requests queue their lines. The first lets other ready requests add theirs, then writes them all with
//! one system call. A thread takes over whenever that could take long: for a new file, a full disk, or
//! behind another write. A second thread makes the lines durable.
//! With [`Durability::Os`] the wait ends after the write, and the fsync follows within 100 ms; with
//! [`Durability::Disk`] it ends after the fsync, shared by all waiting requests; with
//! [`Durability::Quorum`] it ends when the record is in the cluster's audit chain.
//!
//! The job that sends records to the chain reads them with [`super::SpoolReader`] and reports its
//! progress with [`Spool::mark_chained`]. Only fsynced records are sent. So a number that the chain
//! has seen is never reused, even after a power failure.
//!
//! After a failed write or fsync the content of the file is unknown, so all requests that need a
//! record fail until the node restarts. A full disk is different: the partial write is cut off and
//! retried until there is space. Until then, requests that need a record are refused.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use conclave_domain::model::audit::RECORD_BYTES_MAX;
use conclave_domain::types::time::Timestamp;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use super::record::Record;
use super::spool_reader::{line_number, spool_files};
use crate::blocking::off_runtime_if_many;

/// Longest time between a write and its fsync.
const SYNC_INTERVAL: Duration = Duration::from_millis(100);
/// A new file is started when the current one has this size.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// Time between retries when the disk is full.
const DISK_FULL_RETRY: Duration = Duration::from_millis(200);
/// Longest wait for a record to reach the audit chain.
const CHAIN_WAIT_MAX: Duration = Duration::from_secs(10);
/// Most bytes waiting for the writer; beyond that, requests are refused.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// Most records of one request for which the next request waits.
const SLICE_RECORDS: usize = 2048;

/// Longest record, leaving room for its number: longer ones cannot be sent to the chain.
const BODY_BYTES_MAX: usize = RECORD_BYTES_MAX - 64;

/// When a record counts as stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Durability {
    /// Written to the operating system: survives a crash of the process. Fsynced within 100 ms.
    #[default]
    Os,
    /// Fsynced: survives a crash of the machine.
    Disk,
    /// In the audit chain, on the disks of a majority: survives the loss of the node.
    Quorum,
}

/// Why a record was not stored. The request that it belongs to fails.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SpoolError {
    /// The disk cannot keep up with the records.
    #[error("the disk cannot keep up with the audit records")]
    Overloaded,
    /// The file could not be written. Fix the disk and restart the node.
    #[error("audit records cannot be written")]
    Failed,
    /// The disk is full. Records are accepted again when there is space.
    #[error("this node has insufficient disk space for audit records")]
    DiskFull,
    /// The record is on this node's disk, but did not reach the audit chain in time.
    #[error("timed out waiting for audit records to reach the cluster's audit chain")]
    NotChained,
}

/// The status of the spool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpoolStatus {
    /// Number of the last record submitted.
    pub last: u64,
    /// Number of the last record written.
    pub written: u64,
    /// Number of the last record fsynced.
    pub synced: u64,
    /// Number of the last record known to be in the audit chain.
    pub chained: u64,
    /// Why no records are accepted: the disk is full, or a permanent error.
    pub failure: Option<String>,
}

/// Stores audit records on this node. Dropping it writes and syncs the rest.
pub struct Spool {
    shared: Arc<SpoolState>,
    threads: Vec<JoinHandle<()>>,
}

struct SpoolState {
    durability: Mutex<Durability>,
    queue: Mutex<Queue>,
    /// Locked before `queue`.
    writer: Mutex<SpoolWriter>,
    /// Wakes the writer thread.
    filled: Condvar,
    written: watch::Sender<u64>,
    synced: watch::Sender<u64>,
    chained: watch::Sender<u64>,
    /// For the sync thread: files with writes since the last fsync.
    unsynced: Mutex<Unsynced>,
    /// Wakes the sync thread.
    dirty: Condvar,
    failed: AtomicBool,
    failure: Mutex<Option<String>>,
    /// Whether the last write failed because the disk is full.
    is_full: AtomicBool,
    /// Whether the node keeps the remaining disk space for other things.
    is_paused: AtomicBool,
    /// Number of fsyncs, for metrics.
    fsyncs: AtomicU64,
}

#[derive(Default)]
struct Queue {
    lines: Vec<u8>,
    /// Exempt from the limit, so that the records of a large policy load do not make other requests fail.
    largest_append: usize,
    last: u64,
    /// Whether the writer thread has been asked to write.
    is_handed_over: bool,
    closed: bool,
}

#[derive(Default)]
struct Unsynced {
    files: Vec<Arc<File>>,
    written: u64,
    closed: bool,
}

impl Spool {
    /// Opens the spool in a directory, and creates that if needed. Numbers continue after the last
    /// record found; a torn last line is left alone, and a new file is started.
    ///
    /// # Errors
    /// When the directory or its first file cannot be created or read.
    pub fn open(folder: &Path, durability: Durability, now: Timestamp) -> io::Result<Self> {
        std::fs::create_dir_all(folder)?;
        let last = last_number(folder)?;
        // A killed process may have left records without fsync, and only fsynced ones are sent to
        // the chain.
        for (_, path) in spool_files(folder)? {
            File::open(path)?.sync_data()?;
        }
        let mut sink = SpoolWriter {
            folder: folder.to_owned(),
            start: now,
            next: last + 1,
            open: None,
            lines: Vec::new(),
        };
        let current = sink.rotate()?;
        remove_unused_files(folder, &current)?;
        let shared = Arc::new(SpoolState {
            durability: Mutex::new(durability),
            writer: Mutex::new(sink),
            queue: Mutex::new(Queue { last, ..Queue::default() }),
            filled: Condvar::new(),
            written: watch::Sender::new(last),
            synced: watch::Sender::new(last),
            chained: watch::Sender::new(0),
            unsynced: Mutex::new(Unsynced { written: last, ..Unsynced::default() }),
            dirty: Condvar::new(),
            failed: AtomicBool::new(false),
            failure: Mutex::new(None),
            is_full: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            fsyncs: AtomicU64::new(0),
        });
        let writer = {
            let shared = shared.clone();
            std::thread::Builder::new()
                .name("audit-write".into())
                .spawn(move || write_loop(&shared))?
        };
        let syncer = {
            let shared = shared.clone();
            std::thread::Builder::new()
                .name("audit-sync".into())
                .spawn(move || sync_loop(&shared))?
        };
        Ok(Self { shared, threads: vec![writer, syncer] })
    }

    /// Applies to the records that are appended from now on.
    pub fn set_durability(&self, durability: Durability) {
        *lock(&self.shared.durability) = durability;
    }

    /// Stores the records in order. On success they are as durable as [`Durability`] promises. The
    /// records of other requests can come between those of a large change.
    ///
    /// # Errors
    /// [`SpoolError`]; the caller must then fail the request.
    pub async fn append(&self, records: &[Record]) -> Result<(), SpoolError> {
        if records.is_empty() {
            return Ok(());
        }
        self.check()?;
        let (mut rest, mut stored) = (records, Ok(()));
        while !rest.is_empty() {
            // After an error, the rest is queued without waiting, so that the trail has all of the change.
            let length = if stored.is_ok() { SLICE_RECORDS.min(rest.len()) } else { rest.len() };
            let (slice, is_admitted) = (&rest[..length], rest.len() < records.len());
            let (last_number, is_first) =
                off_runtime_if_many(length, || self.enqueue(slice, is_admitted))?;
            if is_first {
                let _write = WriteOnDrop(&self.shared);
                tokio::task::yield_now().await;
            }
            if stored.is_ok() {
                stored = self.wait_until_stored(last_number).await;
            }
            rest = &rest[length..];
        }
        stored
    }

    async fn wait_until_stored(&self, last_number: u64) -> Result<(), SpoolError> {
        let durability = *lock(&self.shared.durability);
        let reached = match durability {
            Durability::Os => &self.shared.written,
            Durability::Disk => &self.shared.synced,
            Durability::Quorum => &self.shared.chained,
        };
        let mut reached = reached.subscribe();
        let waited = reached.wait_for(|number| *number >= last_number || self.check().is_err());
        let waited = if durability == Durability::Quorum {
            timeout(CHAIN_WAIT_MAX, waited).await.map_err(|_elapsed| SpoolError::NotChained)?
        } else {
            waited.await
        };
        match waited.map(|number| *number >= last_number) {
            Ok(true) if !self.is_failed() => Ok(()),
            Ok(_) => self.check().and(Err(SpoolError::DiskFull)),
            Err(_gone) => Err(SpoolError::Failed),
        }
    }

    /// Returns the number of the last record, and whether the queue was empty.
    fn enqueue(&self, records: &[Record], is_admitted: bool) -> Result<(u64, bool), SpoolError> {
        let mut bodies = Vec::with_capacity(512 * records.len());
        let mut ends = Vec::with_capacity(records.len());
        for record in records {
            // Overwrite the opening brace with a comma: the sequence number goes in front.
            let start = bodies.len();
            serde_json::to_writer(&mut bodies, record).map_err(|_broken| SpoolError::Failed)?;
            // A record that is too long would be lost, and clients must not be able to cause that.
            if bodies.len() - start > BODY_BYTES_MAX {
                bodies.truncate(start);
                serde_json::to_writer(&mut bodies, &record.truncated())
                    .map_err(|_broken| SpoolError::Failed)?;
            }
            bodies[start] = b',';
            ends.push(bodies.len());
        }
        let mut queue = lock(&self.shared.queue);
        if !is_admitted && queue.lines.len() > WAITING_BYTES_MAX + queue.largest_append {
            return Err(SpoolError::Overloaded);
        }
        let (is_first, mut start) = (queue.lines.is_empty(), 0);
        queue.largest_append = bodies.len().max(if is_first { 0 } else { queue.largest_append });
        for end in ends {
            queue.last += 1;
            let number = queue.last;
            // Writing to memory cannot fail.
            let _infallible = write!(queue.lines, "{{\"seq\":{number}");
            queue.lines.extend_from_slice(&bodies[start..end]);
            queue.lines.push(b'\n');
            start = end;
        }
        Ok((queue.last, is_first))
    }

    /// Stops or resumes accepting records, to save the remaining disk space.
    pub fn pause(&self, is_paused: bool) {
        if self.shared.is_paused.swap(is_paused, Ordering::AcqRel) != is_paused {
            self.shared.wake_waiting();
        }
    }

    /// Reports that the audit chain has this node's records up to number `last`.
    pub fn mark_chained(&self, last: u64) {
        self.shared.chained.send_if_modified(|known| {
            let is_news = last > *known;
            *known = last.max(*known);
            is_news
        });
    }

    /// Follows the number of the last fsynced record.
    pub fn synced(&self) -> watch::Receiver<u64> {
        self.shared.synced.subscribe()
    }

    /// Continues numbering after `last`. The audit chain may have more records of this node than
    /// the directory still has, and would treat new ones with the same numbers as duplicates.
    pub fn start_after(&self, last: u64) {
        let mut queue = lock(&self.shared.queue);
        if queue.last < last {
            queue.last = last;
            if queue.lines.is_empty() {
                self.shared.written.send_modify(|number| *number = last.max(*number));
                self.shared.synced.send_modify(|number| *number = last.max(*number));
            }
        }
    }

    /// Whether records can be stored; checked before a request starts.
    ///
    /// # Errors
    /// [`SpoolError::Failed`], [`SpoolError::DiskFull`].
    pub fn check(&self) -> Result<(), SpoolError> {
        if self.is_failed() {
            Err(SpoolError::Failed)
        } else if self.shared.has_disk_space() {
            Ok(())
        } else {
            Err(SpoolError::DiskFull)
        }
    }

    /// The status of the spool.
    pub fn status(&self) -> SpoolStatus {
        SpoolStatus {
            last: lock(&self.shared.queue).last,
            written: *self.shared.written.borrow(),
            synced: *self.shared.synced.borrow(),
            chained: *self.shared.chained.borrow(),
            failure: lock(&self.shared.failure).clone().or_else(|| {
                (!self.shared.has_disk_space()).then(|| SpoolError::DiskFull.to_string())
            }),
        }
    }

    /// Number of fsyncs.
    pub fn fsyncs(&self) -> u64 {
        self.shared.fsyncs.load(Ordering::Relaxed)
    }

    fn is_failed(&self) -> bool {
        self.shared.failed.load(Ordering::Acquire)
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        lock(&self.shared.queue).closed = true;
        self.shared.filled.notify_all();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("audit.spool thread panicked");
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes the queued lines, also if the request that is to write them is cancelled.
struct WriteOnDrop<'a>(&'a SpoolState);

impl Drop for WriteOnDrop<'_> {
    fn drop(&mut self) {
        // A disk that hangs holds up one thread of the runtime, which must not be the only one.
        let may_block =
            Handle::try_current().is_ok_and(|runtime| runtime.metrics().num_workers() > 1);
        let writer =
            self.0.writer.try_lock().ok().filter(|writer| may_block && !writer.needs_new_file());
        if writer.is_none_or(|mut writer| self.0.write_queued(&mut writer).is_err()) {
            lock(&self.0.queue).is_handed_over = true;
            self.0.filled.notify_one();
        }
    }
}

impl SpoolState {
    /// Writes the queued lines. Returns an error only for a full disk; the writer then keeps them.
    fn write_queued(&self, writer: &mut SpoolWriter) -> io::Result<()> {
        let last = {
            let mut queue = lock(&self.queue);
            writer.lines.append(&mut queue.lines);
            queue.last
        };
        if writer.lines.is_empty() || self.failed.load(Ordering::Acquire) {
            return Ok(());
        }
        match writer.write(last) {
            Ok(file) => self.record_write(file, last),
            Err(error) if is_disk_full(&error) => return Err(error),
            Err(error) => self.fail("write", &error),
        }
        Ok(())
    }

    fn record_write(&self, file: Arc<File>, last: u64) {
        self.disk_space_is_back();
        let mut unsynced = lock(&self.unsynced);
        // If there are files already, the sync thread is awake or waiting for its interval.
        if unsynced.files.is_empty() {
            self.dirty.notify_one();
        }
        if !unsynced.files.iter().any(|known| Arc::ptr_eq(known, &file)) {
            unsynced.files.push(file);
        }
        unsynced.written = last;
        drop(unsynced);
        self.written.send_replace(last);
    }

    fn fail(&self, what: &str, error: &io::Error) {
        tracing::error!(%error, what, "audit.spool failed; requests are rejected until the node is restarted");
        *lock(&self.failure) = Some(format!("{what}: {error}"));
        self.failed.store(true, Ordering::Release);
        self.wake_waiting();
    }

    fn has_disk_space(&self) -> bool {
        !self.is_full.load(Ordering::Acquire) && !self.is_paused.load(Ordering::Acquire)
    }

    /// Wakes all waiting requests to check the status again.
    fn wake_waiting(&self) {
        self.written.send_modify(|_| {});
        self.synced.send_modify(|_| {});
        self.chained.send_modify(|_| {});
    }

    /// Waits before a full disk is tried again. Returns whether the spool is still open.
    fn wait_for_disk_space(&self, error: &io::Error) -> bool {
        if !self.is_full.swap(true, Ordering::AcqRel) {
            tracing::error!(%error, "audit.spool disk is full; requests are rejected until space is available");
            self.wake_waiting();
        }
        let queue = lock(&self.queue);
        let (queue, _timed_out) = self
            .filled
            .wait_timeout_while(queue, DISK_FULL_RETRY, |queue| !queue.closed)
            .unwrap_or_else(PoisonError::into_inner);
        !queue.closed
    }

    fn disk_space_is_back(&self) {
        if self.is_full.swap(false, Ordering::AcqRel) {
            tracing::info!("audit.spool disk space is available again");
        }
    }
}

/// Writes records to the current file.
struct SpoolWriter {
    folder: PathBuf,
    start: Timestamp,
    next: u64,
    open: Option<(Arc<File>, u64)>,
    /// Taken from the queue, and not written yet.
    lines: Vec<u8>,
}

impl SpoolWriter {
    fn rotate(&mut self) -> io::Result<PathBuf> {
        let path = self.folder.join(format!("spool-{:015}-{:012}.jsonl", self.start.0, self.next));
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        File::open(&self.folder)?.sync_all()?;
        let bytes = file.metadata()?.len();
        self.open = Some((Arc::new(file), bytes));
        Ok(path)
    }

    fn needs_new_file(&self) -> bool {
        self.open.as_ref().is_none_or(|(_, bytes)| *bytes >= FILE_BYTES_MAX)
    }

    /// Writes its lines; `last` is the number of the last one. May start a new file first.
    /// After an error for which [`is_disk_full`] is true, the same lines can be written again.
    fn write(&mut self, last: u64) -> io::Result<Arc<File>> {
        if self.needs_new_file() {
            self.rotate()?;
        }
        let Some((file, bytes)) = self.open.clone() else {
            return Err(io::Error::other("no file is open"));
        };
        if let Err(error) = (&*file).write_all(&self.lines) {
            // Part of the lines may have been written.
            file.set_len(bytes)?;
            return Err(error);
        }
        self.next = last + 1;
        self.open = Some((file.clone(), bytes + self.lines.len() as u64));
        self.lines.clear();
        Ok(file)
    }
}

/// Whether a write failed only because the disk is full.
fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn write_loop(shared: &SpoolState) {
    let mut closed = false;
    while !closed {
        let is_idle = |queue: &mut Queue| !queue.is_handed_over && !queue.closed;
        let queue = shared.filled.wait_while(lock(&shared.queue), is_idle);
        let mut queue = queue.unwrap_or_else(PoisonError::into_inner);
        (queue.is_handed_over, closed) = (false, queue.closed);
        drop(queue);
        let mut writer = lock(&shared.writer);
        while let Err(error) = shared.write_queued(&mut writer) {
            if !shared.wait_for_disk_space(&error) {
                shared.fail("write", &error);
            }
        }
    }
    lock(&shared.unsynced).closed = true;
    shared.dirty.notify_all();
}

fn sync_loop(shared: &SpoolState) {
    loop {
        let (files, written, closed) = {
            let mut unsynced = lock(&shared.unsynced);
            while unsynced.files.is_empty() && !unsynced.closed {
                unsynced = shared.dirty.wait(unsynced).unwrap_or_else(PoisonError::into_inner);
            }
            if *lock(&shared.durability) == Durability::Os && !unsynced.closed {
                // Collect writes: one fsync for the whole interval.
                drop(unsynced);
                unsynced = wait_interval(shared);
            }
            (std::mem::take(&mut unsynced.files), unsynced.written, unsynced.closed)
        };
        for file in &files {
            if let Err(error) = file.sync_data() {
                shared.fail("fsync", &error);
                return;
            }
            shared.fsyncs.fetch_add(1, Ordering::Relaxed);
        }
        shared.synced.send_replace(written);
        if closed && lock(&shared.unsynced).files.is_empty() {
            return;
        }
    }
}

/// Waits for the sync interval, or until the spool closes.
fn wait_interval(shared: &SpoolState) -> MutexGuard<'_, Unsynced> {
    // Writes notify too, but only closing ends the wait early.
    let unsynced = lock(&shared.unsynced);
    let (unsynced, _timed_out) = shared
        .dirty
        .wait_timeout_while(unsynced, SYNC_INTERVAL, |unsynced| !unsynced.closed)
        .unwrap_or_else(PoisonError::into_inner);
    unsynced
}

/// The number of the last complete record in the directory.
fn last_number(folder: &Path) -> io::Result<u64> {
    let files = spool_files(folder)?;
    for (_, path) in files.iter().rev() {
        let bytes = std::fs::read(path)?;
        // A power failure can also damage pages before the end.
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').rev();
        if let Some(last) = lines.find_map(complete_record) {
            return Ok(last);
        }
    }
    Ok(files.last().map_or(0, |(first, _)| first.saturating_sub(1)))
}

/// A file without records can sort after the current one, which the reader would then skip and delete. It has the same
/// first number and a later time if a clock was ahead, or a higher number if a power failure lost earlier records.
fn remove_unused_files(folder: &Path, current: &Path) -> io::Result<()> {
    for (_, path) in spool_files(folder)? {
        if path != current && !has_record(&path)? {
            std::fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn has_record(path: &Path) -> io::Result<bool> {
    let (mut reader, mut line) = (BufReader::new(File::open(path)?), Vec::new());
    while reader.read_until(b'\n', &mut line)? > 0 {
        if complete_record(&line).is_some() {
            return Ok(true);
        }
        line.clear();
    }
    Ok(false)
}

fn complete_record(line: &[u8]) -> Option<u64> {
    line_number(line.strip_suffix(b"\n")?)
}

#[cfg(test)]
mod tests {
    use super::super::{Outcome, Severity};
    use super::*;

    fn record(message: &str) -> Record {
        Record {
            at: Timestamp(0),
            request_id: "r".into(),
            message_id: "fetch",
            operation: "fetch".into(),
            outcome: Outcome::Success,
            severity: Severity::Info,
            user: None,
            authenticator: None,
            service: None,
            subject: Vec::new(),
            client_ip: "::1".into(),
            policy: None,
            message: message.into(),
        }
    }

    fn lines(folder: &Path) -> Vec<serde_json::Value> {
        let mut files: Vec<_> =
            std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        let whole = |path: &PathBuf| {
            let text = std::fs::read_to_string(path).unwrap();
            text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect::<Vec<_>>()
        };
        files.iter().flat_map(whole).collect()
    }

    #[test]
    fn one_large_append_does_not_overload_the_queue_but_two_do() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Durability::Os, Timestamp(0)).unwrap();
        let large = vec![record(&"x".repeat(WAITING_BYTES_MAX / 100)); 101];
        assert_eq!(spool.enqueue(&large, false), Ok((101, true)));
        assert_eq!(spool.enqueue(&[record("small")], false), Ok((102, false)));
        assert_eq!(spool.enqueue(&large, false), Ok((203, false)));
        assert_eq!(spool.enqueue(&[record("small")], false), Err(SpoolError::Overloaded));
    }

    #[tokio::test]
    async fn short_append_does_not_wait_for_all_records_of_a_long_one() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Durability::Os, Timestamp(0)).unwrap();
        let (long, short) = (vec![record("long"); 2 * SLICE_RECORDS + 1], [record("short")]);
        let stored = futures::future::join(spool.append(&long), spool.append(&short)).await;
        assert_eq!(stored, (Ok(()), Ok(())));
        let lines = lines(folder.path());
        let position = lines.iter().position(|line| line["message"] == "short");
        assert_eq!((position, lines.len()), (Some(SLICE_RECORDS), long.len() + 1));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn record_numbers_continue_without_gap_after_restart() {
        let folder = tempfile::tempdir().unwrap();
        for round in 0..3 {
            let spool = Spool::open(folder.path(), Durability::Os, Timestamp(7 - round)).unwrap();
            let spool = Arc::new(spool);
            let writers: Vec<_> = (0..20)
                .map(|n| {
                    let spool = spool.clone();
                    tokio::spawn(async move {
                        spool.append(&[record("one"), record(&format!("two {n}"))]).await
                    })
                })
                .collect();
            for writer in writers {
                writer.await.unwrap().unwrap();
            }
            assert_eq!(spool.status().written, spool.status().last);
        }
        let mut numbers: Vec<u64> =
            lines(folder.path()).iter().map(|line| line["seq"].as_u64().unwrap()).collect();
        numbers.sort_unstable();
        assert_eq!(numbers, (1..=120).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn unused_file_does_not_displace_the_current_one() {
        let folder = tempfile::tempdir().unwrap();
        let open = |time| Spool::open(folder.path(), Durability::Disk, Timestamp(time)).unwrap();
        let ship = |through| {
            let mut reader = super::super::SpoolReader::new(folder.path().to_owned());
            reader.delete_through(0).unwrap();
            let batch = reader.read(1, through, 9).unwrap();
            (batch.lost, batch.records.len())
        };
        drop(open(9000));
        open(7).append(&[record("one")]).await.unwrap();
        assert_eq!(ship(1), (0, 1));
        // Release 0.1.0 kept the unused file.
        File::create(folder.path().join("spool-000000000009000-000000000001.jsonl")).unwrap();
        open(8).append(&[record("two")]).await.unwrap();
        assert_eq!(ship(2), (0, 2));
        // A power failure has kept a new file, but not the end of the previous one.
        File::create(folder.path().join("spool-000000000000008-000000000004.jsonl")).unwrap();
        open(9).append(&[record("three"), record("four")]).await.unwrap();
        let mut reader = super::super::SpoolReader::new(folder.path().to_owned());
        reader.delete_through(3).unwrap();
        assert_eq!(reader.read(4, 4, 9).unwrap().records.len(), 1);
    }

    #[tokio::test]
    async fn records_are_written_although_the_request_that_was_to_write_them_is_cancelled() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Durability::Os, Timestamp(0)).unwrap();
        let records = [record("one")];
        let [mut first, mut second] = [(); 2].map(|()| Box::pin(spool.append(&records)));
        assert!(futures::poll!(&mut first).is_pending());
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        timeout(Duration::from_secs(10), second).await.unwrap().unwrap();
        assert_eq!(lines(folder.path()).len(), 2);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_record_after_a_full_file_goes_into_a_new_one() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Durability::Disk, Timestamp(0)).unwrap();
        spool.append(&[record("one")]).await.unwrap();
        lock(&spool.shared.writer).open.as_mut().unwrap().1 = FILE_BYTES_MAX;
        spool.append(&[record("two")]).await.unwrap();
        let files = spool_files(folder.path()).unwrap();
        assert_eq!(files.iter().map(|(first, _)| *first).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(lines(folder.path()).len(), 2);
    }

    #[tokio::test]
    async fn records_are_refused_while_paused_and_accepted_afterwards() {
        let folder = tempfile::tempdir().unwrap();
        let spool = Spool::open(folder.path(), Durability::Os, Timestamp(1)).unwrap();
        spool.append(&[record("a")]).await.unwrap();
        spool.pause(true);
        assert_eq!(spool.append(&[record("b")]).await, Err(SpoolError::DiskFull));
        assert!(spool.status().failure.unwrap().contains("disk space"));
        spool.pause(false);
        spool.append(&[record("c")]).await.unwrap();
        assert_eq!((spool.status().last, spool.status().failure), (2, None));
    }

    #[tokio::test]
    async fn disk_durability_waits_for_fsync_and_torn_line_is_skipped() {
        let folder = tempfile::tempdir().unwrap();
        {
            let spool = Spool::open(folder.path(), Durability::Disk, Timestamp(1)).unwrap();
            spool.append(&[record("a")]).await.unwrap();
            assert!(spool.status().synced >= 1 && spool.fsyncs() >= 1);
        }
        let path = std::fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap().path();
        let mut file = OpenOptions::new().append(true).open(path).unwrap();
        file.write_all(b"{\"seq\":2,\"at\"").unwrap();
        let spool = Spool::open(folder.path(), Durability::Disk, Timestamp(2)).unwrap();
        spool.append(&[record("b")]).await.unwrap();
        assert_eq!(spool.status().last, 2);
        assert_eq!(lines(folder.path()).len(), 2);
    }

    #[tokio::test]
    async fn record_number_is_not_reused_after_a_damaged_last_line() {
        let folder = tempfile::tempdir().unwrap();
        {
            let spool = Spool::open(folder.path(), Durability::Disk, Timestamp(1)).unwrap();
            spool.append(&[record("a"), record("b")]).await.unwrap();
        }
        let path = std::fs::read_dir(folder.path()).unwrap().next().unwrap().unwrap().path();
        let mut file = OpenOptions::new().append(true).open(path).unwrap();
        file.write_all(b"\0\0\0\0 the rest of it\"}\n").unwrap();
        let spool = Spool::open(folder.path(), Durability::Disk, Timestamp(2)).unwrap();
        assert_eq!(spool.status().last, 2);
    }
}
