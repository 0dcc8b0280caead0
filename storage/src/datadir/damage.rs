//! Decides what happens when a node finds its own files damaged: the finding is saved, and the node stops.
//! Its next start attempts a [repair](crate::repair).
//!
//! Damage means physical damage, that is, a failed checksum or a lost file. A row that passes its checksum
//! but cannot be decoded is probably the same on every member, and stopping for it would let one request stop them
//! all. Backups and snapshots from elsewhere are verified before they become this node's files.
//!
//! A state that has diverged from the majority's also stops the node. No local check can clear that finding, so it has
//! a file of its own.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;

use crate::disk::Disk;
use crate::error::StorageError;

const FILE: &str = "damaged";
/// Contains the log index.
const DIVERGED_FILE: &str = "diverged";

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
    diverged_at: Option<u64>,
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

    pub(crate) fn raise_divergence(&self, index: u64) {
        self.lock().diverged_at = Some(index);
        let (path, finding) =
            (self.path.with_file_name(DIVERGED_FILE), StorageError::Diverged { index });
        self.save_and_stop(&path, &format!("{index}\n"), finding.to_string());
    }

    /// Fails once this process has learned of its divergence.
    pub(crate) fn ensure_not_diverged(&self) -> Result<(), StorageError> {
        self.lock().diverged_at.map_or(Ok(()), |index| Err(StorageError::Diverged { index }))
    }

    /// Fails if any process has saved a divergence.
    pub(crate) fn ensure_never_diverged(&self) -> Result<(), StorageError> {
        let path = self.path.with_file_name(DIVERGED_FILE);
        let Some(bytes) = self.disk.read_file(&path, 64)? else { return Ok(()) };
        Err(match String::from_utf8_lossy(&bytes).trim_end().parse() {
            Ok(index) => StorageError::Diverged { index },
            Err(_) => StorageError::corrupt(path.display().to_string(), "it has no log index"),
        })
    }

    pub(crate) fn raise(&self, finding: String) {
        self.save_and_stop(&self.path, &format!("{finding}\n"), finding);
    }

    fn save_and_stop(&self, path: &Path, contents: &str, finding: String) {
        let mut state = self.lock();
        if state.finding.is_some() {
            return;
        }
        // Saved first, because the process may end at once.
        if let Err(fault) = self.disk.replace_file(path, contents.as_bytes()) {
            tracing::warn!(%fault, "cannot record that the data directory is damaged");
        }
        if let Some(stop) = state.stop.take() {
            stop(&finding);
        }
        state.finding = Some(finding);
    }

    pub(crate) fn saved_finding(&self) -> Result<Option<String>, StorageError> {
        saved_finding(&*self.disk, self.path.parent().unwrap_or(Path::new(".")))
    }

    pub(crate) fn remove_saved_finding(&self) -> Result<(), StorageError> {
        self.disk.remove(&self.path)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The damage that a process has found in the data directory at `root`, until that is repaired.
///
/// # Errors
/// [`StorageError::Io`].
pub fn saved_finding(disk: &dyn Disk, root: &Path) -> Result<Option<String>, StorageError> {
    let bytes = disk.read_file(&root.join(FILE), usize::MAX)?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).trim_end().to_owned()))
}

pub(crate) fn is_damage(error: &StorageError) -> bool {
    if let StorageError::Io { source, .. } = error {
        return source.raw_os_error() == Some(Errno::IO.raw_os_error());
    }
    matches!(error, StorageError::Corrupt { .. })
}
