//! Makes a follower's commit index durable before the entries up to it become visible.

use std::io;
use std::sync::Arc;

use conclave_storage::{LogStore, StorageError};

use super::fatal::{FatalErrorHook, report_fatal};
use super::replay::saved_commit_index;
use crate::engine::runtime::run_blocking;

pub(crate) struct CommitSync {
    log: Arc<LogStore>,
    durable: u64,
}

impl CommitSync {
    pub(crate) fn new(log: Arc<LogStore>) -> Self {
        Self { log, durable: 0 }
    }

    /// Returns once a replay of the log would reach `index`, even after a power cut. The engine saves the commit
    /// index before it has entries applied, so one sync also covers all batches that are queued behind this one.
    pub(super) async fn cover(&mut self, index: u64, hook: &FatalErrorHook) -> io::Result<()> {
        if self.durable < index {
            let log = Arc::clone(&self.log);
            let synced = run_blocking(move || sync(&log, index)).await?;
            self.durable = synced.map_err(|fault| report_fatal(hook, fault))?;
        }
        Ok(())
    }
}

fn sync(log: &LogStore, index: u64) -> Result<u64, StorageError> {
    let saved = saved_commit_index(log)?;
    if saved < index {
        let text = format!("cannot apply entry {index}: the saved commit index is {saved}");
        return Err(StorageError::InvalidOperation(text));
    }
    log.sync()?;
    Ok(saved)
}
