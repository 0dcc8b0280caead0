//! Decides what happens when a node finds its own files damaged: the finding is saved, and the node stops.
//!
//! Only physical damage is reported here, that is, a failed checksum or a lost file. A row that passes its checksum
//! but cannot be decoded is probably the same on every member, and stopping for it would let one request stop them
//! all. Backups and snapshots from elsewhere are verified before they become this node's files.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;

use crate::disk::Disk;
use crate::error::StorageError;

const FILE: &str = "damaged";

type Stop = Box<dyn FnOnce(&str) + Send>;

/// Receives all findings of damage in one data directory.
pub struct DamageAlarm {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    finding: Option<String>,
    stop: Option<Stop>,
}

impl DamageAlarm {
    pub(crate) fn new(disk: Arc<dyn Disk>, root: &Path) -> Self {
        Self { disk, path: root.join(FILE), state: Mutex::default() }
    }

    /// Calls `stop` with the first finding, even if that was made already. It must not use the storage.
    pub fn on_damage(&self, stop: impl FnOnce(&str) + Send + 'static) {
        let mut state = self.lock();
        match &state.finding {
            Some(finding) => stop(finding),
            None => state.stop = Some(Box::new(stop)),
        }
    }

    /// Passes on the result of an access to this node's own files, and raises the alarm if it shows damage.
    pub(crate) fn watch<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        if let Err(error) = &result
            && is_damage(error)
        {
            self.raise(error.to_string());
        }
        result
    }

    /// The same for its snapshot. The databases may be intact, so the error's own advice could destroy good data.
    pub(crate) fn watch_snapshot<T>(
        &self,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if let Err(StorageError::Corrupt { what, detail }) = &result {
            self.raise(format!(
                "{what} is damaged: {detail}. Keep the data directory, check the disk, and start \
                 the node again; it then verifies its data and reports what to do"
            ));
        }
        self.watch(result)
    }

    fn raise(&self, finding: String) {
        let mut state = self.lock();
        if state.finding.is_some() {
            return;
        }
        // Saved first, because the process may end at once.
        if let Err(fault) = self.disk.replace_file(&self.path, format!("{finding}\n").as_bytes()) {
            tracing::warn!(%fault, "cannot record that the data directory is damaged");
        }
        if let Some(stop) = state.stop.take() {
            stop(&finding);
        }
        state.finding = Some(finding);
    }

    pub(crate) fn has_saved_finding(&self) -> Result<bool, StorageError> {
        Ok(self.disk.open_file(&self.path)?.is_some())
    }

    pub(crate) fn remove_saved_finding(&self) -> Result<(), StorageError> {
        self.disk.remove(&self.path)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_damage(error: &StorageError) -> bool {
    if let StorageError::Io { source, .. } = error {
        return source.raw_os_error() == Some(Errno::IO.raw_os_error());
    }
    matches!(error, StorageError::Corrupt { .. })
}
