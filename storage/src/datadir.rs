//! A node's data directory: its layout, the lock against a second process, and its format version, which is
//! stored as one line of text in the file `format`. Older versions are upgraded step by step; newer ones are
//! refused. The content of `node.json` is defined by the node crate.

pub mod damage;
pub mod marker;
pub(crate) mod watched_engine;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};

use self::damage::DamageAlarm;
use crate::disk::{Disk, RealDisk};
use crate::error::StorageError;
use crate::failpoint::FailPoints;

/// The format version that this program writes.
///
/// To add one: raise this number, append the upgrade function to [`UPGRADES`] (it may run again after a crash, so
/// it must be idempotent), and keep a directory of the old version as a test.
const FORMAT_VERSION: u32 = 1;

/// `UPGRADES[n]` upgrades version `n + 1` to `n + 2`.
const UPGRADES: [Upgrade; FORMAT_VERSION as usize - 1] = [];

type Upgrade = fn(&Datadir) -> Result<(), StorageError>;

const FORMAT_HEAD: &str = "conclave data format ";
const LOCK_FILE: &str = "lock";

/// A data directory locked by this process. Clones share it; dropping the last one releases the lock.
#[derive(Clone)]
pub struct Datadir(Arc<Inner>);

struct Inner {
    root: PathBuf,
    disk: Arc<dyn Disk>,
    points: FailPoints,
    /// Log index of the newest durable snapshot; the log may be purged up to it.
    snapshot_index: AtomicU64,
    snapshot_replacement: RwLock<()>,
    alarm: Arc<DamageAlarm>,
    lock: Option<File>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Closing is not enough: a child process shares the lock until it has started its program.
        if let Some(Err(error)) = self.lock.as_ref().map(File::unlock) {
            tracing::warn!(%error, "cannot unlock the data directory");
        }
    }
}

fn try_lock(lock: &File, root: &Path) -> Result<(), StorageError> {
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => StorageError::Locked { path: root.to_owned() },
        TryLockError::Error(error) => StorageError::io("lock", &root.join(LOCK_FILE), error),
    })
}

impl Datadir {
    /// Opens and locks a directory (created with mode 0700 if missing), and upgrades its format if needed.
    ///
    /// # Errors
    /// [`StorageError::Locked`] if another process uses it; [`StorageError::TooNew`]; [`StorageError::Io`].
    pub fn open(root: &Path, points: FailPoints) -> Result<Self, StorageError> {
        RealDisk.create_dir(root)?;
        let root = fs::canonicalize(root).map_err(|error| StorageError::io("find", root, error))?;
        let path = root.join(LOCK_FILE);
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(|error| StorageError::io("open", &path, error))?;
        try_lock(&lock, &root)?;
        Self::new(root, Arc::new(RealDisk), points, Some(lock))
    }

    /// Checks that no process has opened the directory. Other faults are left to [`Datadir::open`].
    ///
    /// # Errors
    /// [`StorageError::Locked`].
    pub fn ensure_unused(root: &Path) -> Result<(), StorageError> {
        match File::open(root.join(LOCK_FILE)).map(|lock| try_lock(&lock, root)) {
            Ok(Err(locked @ StorageError::Locked { .. })) => Err(locked),
            _ => Ok(()),
        }
    }

    /// Opens a directory on a given disk without a lock, for simulation.
    ///
    /// # Errors
    /// As [`Datadir::open`].
    pub fn on_disk(
        disk: Arc<dyn Disk>,
        root: &Path,
        points: FailPoints,
    ) -> Result<Self, StorageError> {
        disk.create_dir(root)?;
        Self::new(root.to_owned(), disk, points, None)
    }

    fn new(
        root: PathBuf,
        disk: Arc<dyn Disk>,
        points: FailPoints,
        lock: Option<File>,
    ) -> Result<Self, StorageError> {
        let datadir = Self(Arc::new(Inner {
            alarm: Arc::new(DamageAlarm::new(Arc::clone(&disk), &root)),
            root,
            disk,
            points,
            snapshot_index: AtomicU64::new(0),
            snapshot_replacement: RwLock::default(),
            lock,
        }));
        datadir.check_format()?;
        Ok(datadir)
    }

    /// Writes the version of a new data directory, checks that of an existing one and upgrades it if needed.
    fn check_format(&self) -> Result<(), StorageError> {
        let path = self.format_path();
        let what = path.display().to_string();
        let Some(bytes) = self.disk().read_file(&path, 64)? else {
            for folder in [self.log_dir(), self.state_dir(), self.marker_path()] {
                if self.disk().open_file(&folder).is_ok_and(|file| file.is_some())
                    || !self.disk().list_dir(&folder).unwrap_or_default().is_empty()
                {
                    return Err(StorageError::corrupt(
                        what,
                        "it is missing, although the directory contains data",
                    ));
                }
            }
            return self.write_format(FORMAT_VERSION);
        };
        let found: u32 = std::str::from_utf8(&bytes)
            .ok()
            .and_then(|text| text.strip_prefix(FORMAT_HEAD)?.strip_suffix('\n')?.parse().ok())
            .filter(|version| *version > 0)
            .ok_or_else(|| StorageError::corrupt(&what, "it does not contain a format version"))?;
        if found > FORMAT_VERSION {
            return Err(StorageError::TooNew {
                what: "this data directory".to_owned(),
                found,
                known: FORMAT_VERSION,
            });
        }
        for (version, step) in (2u32..).zip(UPGRADES).skip(found as usize - 1) {
            tracing::info!(version, "upgrading the data directory");
            step(self)?;
            self.write_format(version)?;
        }
        Ok(())
    }

    fn write_format(&self, version: u32) -> Result<(), StorageError> {
        let line = format!("{FORMAT_HEAD}{version}\n");
        self.disk().replace_file(&self.format_path(), line.as_bytes())
    }

    /// The path of the data directory.
    pub fn root(&self) -> &Path {
        &self.0.root
    }

    /// The file system it is on.
    pub fn disk(&self) -> &dyn Disk {
        &*self.0.disk
    }

    /// The fail points for everything in this directory.
    pub fn fail_points(&self) -> &FailPoints {
        &self.0.points
    }

    /// Where damage to the files in this directory is reported.
    pub fn alarm(&self) -> &Arc<DamageAlarm> {
        &self.0.alarm
    }

    /// Locked for writing while a snapshot replaces an identical one, whose readers must not find files missing.
    pub(crate) fn snapshot_replacement(&self) -> &RwLock<()> {
        &self.0.snapshot_replacement
    }

    /// `log/`: vote and entries.
    pub fn log_dir(&self) -> PathBuf {
        self.0.root.join("log")
    }

    /// `state/`: generations of the state database, and the name of the active one.
    pub fn state_dir(&self) -> PathBuf {
        self.0.root.join("state")
    }

    /// `snapshots/`: the newest snapshot and unfinished ones.
    pub fn snapshots_dir(&self) -> PathBuf {
        self.0.root.join("snapshots")
    }

    /// `segments/`: the sealed segments of the audit chain.
    pub fn segments_dir(&self) -> PathBuf {
        self.0.root.join("segments")
    }

    /// `set-aside/`: the damaged files that the last repair has replaced.
    pub fn set_aside_dir(&self) -> PathBuf {
        self.0.root.join("set-aside")
    }

    /// `marker`: see [`crate::datadir::marker`].
    pub fn marker_path(&self) -> PathBuf {
        self.0.root.join("marker")
    }

    /// `format`: the version of everything in the directory.
    pub fn format_path(&self) -> PathBuf {
        self.0.root.join("format")
    }

    /// `audit/`: the audit spool.
    pub fn audit_dir(&self) -> PathBuf {
        self.0.root.join("audit")
    }

    /// Log index of the newest durable snapshot; 0 if there is none.
    pub fn durable_snapshot_index(&self) -> u64 {
        self.0.snapshot_index.load(Ordering::Acquire)
    }

    pub(crate) fn set_durable_snapshot(&self, index: u64) {
        self.0.snapshot_index.fetch_max(index, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_while_a_child_process_has_its_descriptor() {
        let folder = tempfile::tempdir().unwrap();
        let first = Datadir::open(folder.path(), FailPoints::new()).unwrap();
        let _inherited = first.0.lock.as_ref().unwrap().try_clone().unwrap();
        drop(first);
        assert!(Datadir::open(folder.path(), FailPoints::new()).is_ok());
    }
}
