//! Writes the log to standard error on a thread of its own. If the reader stalls, lines are dropped, and nothing else waits.

use std::io::{self, Write};
use std::sync::{Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const QUEUE_BYTES_MAX: usize = 4 << 20;
/// A write that takes this long shows that the reader has stalled.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// How long dropped lines are reported as a problem.
const DROP_REPORTED_FOR: Duration = Duration::from_mins(1);
const FLUSH_MAX: Duration = Duration::from_secs(1);

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { bytes: Vec::new(), writing_since: None, dropped: 0, dropped_at: None });
static CHANGED: Condvar = Condvar::new();

struct Queue {
    bytes: Vec<u8>,
    writing_since: Option<Instant>,
    dropped: u64,
    dropped_at: Option<Instant>,
}

fn lock() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Queues a whole line, or drops it.
pub(super) fn push(line: &[u8]) {
    static START: Once = Once::new();
    // Without the thread, the queue fills up, and that is reported.
    START.call_once(|| drop(std::thread::Builder::new().name("log".to_owned()).spawn(write_all)));
    let mut queue = lock();
    if queue.bytes.len() + line.len() > QUEUE_BYTES_MAX {
        queue.dropped += 1;
        queue.dropped_at = Some(Instant::now());
    } else {
        queue.bytes.extend_from_slice(line);
        CHANGED.notify_all();
    }
}

fn write_all() {
    let mut reported = 0;
    loop {
        let waited = CHANGED.wait_while(lock(), |queue| queue.bytes.is_empty());
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner);
        let (bytes, dropped) = (std::mem::take(&mut queue.bytes), queue.dropped);
        queue.writing_since = Some(Instant::now());
        drop(queue);
        if dropped > reported {
            tracing::warn!(lines = dropped - reported, "log.dropped: the log was not being read");
            reported = dropped;
        }
        // There is nowhere to report an error.
        drop(io::stderr().write_all(&bytes));
        lock().writing_since = None;
        CHANGED.notify_all();
    }
}

/// Waits briefly until all lines are written, and returns whether they are.
pub fn flush() -> bool {
    let is_busy = |queue: &mut Queue| !queue.bytes.is_empty() || queue.writing_since.is_some();
    CHANGED.wait_timeout_while(lock(), FLUSH_MAX, is_busy).is_ok_and(|(_, wait)| !wait.timed_out())
}

pub(crate) fn dropped_lines() -> u64 {
    lock().dropped
}

/// Whether the log is not being read, or has recently lost lines.
pub(crate) fn is_stalled() -> bool {
    let queue = lock();
    queue.writing_since.is_some_and(|since| since.elapsed() >= STALLED_AFTER)
        || queue.dropped_at.is_some_and(|at| at.elapsed() < DROP_REPORTED_FOR)
}
