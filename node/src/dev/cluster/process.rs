//! The child process of a member or an edge.

use std::path::Path;
use std::process::Stdio;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conclave_common::exit::{Context, Exit, Failure};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

/// A server that can be started again. Dropping it kills the process.
#[derive(Default)]
pub(super) struct Process(Mutex<Option<Child>>);

impl Process {
    fn lock(&self) -> MutexGuard<'_, Option<Child>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts `conclave server`, unless it is running.
    pub(super) fn launch(
        &self,
        mut program: Command,
        config: &Path,
        log: &Path,
    ) -> Result<(), Failure> {
        if self.pid().is_some() {
            return Ok(());
        }
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .context(Exit::Failed, log.display())?;
        program
            .args(["server", "--end-with-stdin", "--config"])
            .arg(config)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            // Its own process group, so that Ctrl-C reaches only this process, which then stops the nodes cleanly.
            .process_group(0)
            .kill_on_drop(true);
        let child = program.spawn().context(Exit::Failed, "cannot start a node")?;
        *self.lock() = Some(child);
        Ok(())
    }

    /// The process id, while it runs.
    pub(super) fn pid(&self) -> Option<u32> {
        let mut child = self.lock();
        let running = child.as_mut()?;
        if let Ok(None) = running.try_wait() {
            return running.id();
        }
        *child = None;
        None
    }

    /// Closes its standard input, which stops a member without a transfer of leadership.
    pub(super) fn request_stop(&self) {
        if let Some(child) = self.lock().as_mut() {
            drop(child.stdin.take());
        }
    }

    pub(super) async fn wait_exited(&self, within: Duration) -> bool {
        let deadline = Instant::now() + within;
        while self.pid().is_some() {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(Duration::from_millis(5)).await;
        }
        true
    }
}
