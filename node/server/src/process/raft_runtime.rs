//! The threads of Raft and QUIC. They serve no requests, so load cannot delay a heartbeat, and the many
//! small tasks of a replication round rarely have to wake another thread.

use std::io;
use std::num::NonZero;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

/// Processors for each thread.
const CORES_PER_THREAD: usize = 8;

static RUNTIME: Mutex<Option<Runtime>> = Mutex::new(None);

/// The runtime of this process; the first call starts it.
pub fn raft_runtime() -> io::Result<Handle> {
    let mut running = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(runtime) = &*running {
        return Ok(runtime.handle().clone());
    }
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    let runtime = Builder::new_multi_thread()
        .worker_threads(cores.div_ceil(CORES_PER_THREAD))
        .thread_name("raft")
        .enable_all()
        .build()?;
    Ok(running.insert(runtime).handle().clone())
}

/// Cancels its tasks, and waits so long for its blocking work.
pub fn stop_raft_runtime(within: Duration) {
    let running = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(runtime) = running {
        runtime.shutdown_timeout(within);
    }
}
