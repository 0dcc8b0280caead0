//! Gaps in the write-ahead logs of RocksDB, as a power cut leaves them on a disk that loses synced data or
//! writes several files at once.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use conclave_storage::disk::{Disk, DiskFile, RealDisk, Tables};
use conclave_storage::engine::{Engine, Profile};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore, StorageError};

use crate::fixtures::{account_and_variable_entries, real_datadir, records, set_secret};

/// Entries in each of the log files.
const ENTRIES_PER_FILE: u64 = 40;
const ENTRIES: u64 = 4 * ENTRIES_PER_FILE;

/// The number of a log file, and how it is damaged.
type FileDamage = (usize, fn(&Path));
const DAMAGES: [FileDamage; 4] =
    [(0, flip_in_the_middle), (1, flip_in_the_middle), (1, empty), (1, remove)];

fn logs(folder: &Path) -> Vec<PathBuf> {
    let names = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut logs: Vec<PathBuf> =
        names.filter(|path| path.extension() == Some("log".as_ref())).collect();
    logs.sort();
    logs
}

fn flip_in_the_middle(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

fn empty(path: &Path) {
    fs::write(path, "").unwrap();
}

fn remove(path: &Path) {
    fs::remove_file(path).unwrap();
}

/// Checks that a log without acknowledged entries is refused every time, and that the error says what to do.
fn assert_log_refused(root: &Path) {
    for _ in 0..2 {
        let fault = LogStore::open(&real_datadir(root)).err().expect("the loss must be noticed");
        assert!(
            matches!(fault, StorageError::OldDisk { .. } | StorageError::Corrupt { .. }),
            "{fault}"
        );
        let text = fault.to_string();
        assert!(text.contains("rebuild this node from the other members"), "{text}");
        assert!(text.contains("conclave cluster seed --replace"), "{text}");
    }
}

#[test]
fn gap_in_write_ahead_log_is_refused_with_rebuild_advice() {
    let folder = tempfile::tempdir().unwrap();
    let marker = folder.path().join("marker");
    let before = {
        let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
        // The marker is written with each sync, and synced itself now and then only.
        let before = fs::read(&marker).unwrap();
        for index in 1..=200 {
            log.append(&records(index..=index)).unwrap();
            log.sync().unwrap();
        }
        before
    };
    fs::write(&marker, before).unwrap();
    flip_in_the_middle(&logs(&folder.path().join("log"))[0]);
    assert_log_refused(folder.path());
}

/// The real disk, with access to the last opened database.
#[derive(Clone, Default)]
struct SharedEngineDisk(Arc<Mutex<Option<Arc<dyn Engine>>>>);

impl Disk for SharedEngineDisk {
    fn verify_tables(&self, folder: &Path, tables: Tables<'_>) -> Result<(), StorageError> {
        RealDisk.verify_tables(folder, tables)
    }

    fn open_engine(
        &self,
        folder: &Path,
        profile: Profile,
    ) -> Result<Arc<dyn Engine>, StorageError> {
        // Earlier releases gave the state a write-ahead log, as this profile does.
        let profile = if profile == Profile::State { Profile::TornLog } else { profile };
        let engine = RealDisk.open_engine(folder, profile)?;
        *self.0.lock().unwrap() = Some(Arc::clone(&engine));
        Ok(engine)
    }
    fn scan_database(
        &self,
        folder: &Path,
        keys: std::ops::Range<&[u8]>,
        visit: &mut conclave_storage::engine::RowVisitor<'_>,
    ) -> Result<(), StorageError> {
        RealDisk.scan_database(folder, keys, visit)
    }
    fn open_file(&self, path: &Path) -> Result<Option<Box<dyn DiskFile>>, StorageError> {
        RealDisk.open_file(path)
    }
    fn open_or_create_file(&self, path: &Path) -> Result<Box<dyn DiskFile>, StorageError> {
        RealDisk.open_or_create_file(path)
    }
    fn list_dir(&self, folder: &Path) -> Result<Vec<String>, StorageError> {
        RealDisk.list_dir(folder)
    }
    fn create_dir(&self, folder: &Path) -> Result<(), StorageError> {
        RealDisk.create_dir(folder)
    }
    fn rename(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        RealDisk.rename(from, to)
    }
    fn link_or_copy(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        RealDisk.link_or_copy(from, to)
    }
    fn remove(&self, path: &Path) -> Result<(), StorageError> {
        RealDisk.remove(path)
    }
    fn sync_dir(&self, folder: &Path) -> Result<(), StorageError> {
        RealDisk.sync_dir(folder)
    }
    fn fill_random(&self, buffer: &mut [u8]) -> Result<(), StorageError> {
        RealDisk.fill_random(buffer)
    }
}

/// A database on disk before it has flushed its memtables: the files from its start, and every write-ahead
/// log since then.
struct UnflushedDatabase {
    root: PathBuf,
    folder: PathBuf,
    disk: SharedEngineDisk,
}

impl UnflushedDatabase {
    /// Opens a store in that data directory with `open`; its database is in `folder`.
    fn begin<S>(root: &Path, folder: PathBuf, open: impl FnOnce(&Datadir) -> S) -> (Self, S) {
        let disk = SharedEngineDisk::default();
        let data = root.join("data");
        let datadir = Datadir::on_disk(Arc::new(disk.clone()), &data, FailPoints::new()).unwrap();
        let store = open(&datadir);
        let this = Self { root: root.to_owned(), folder, disk };
        fs::create_dir_all(this.copy_dir()).unwrap();
        for entry in fs::read_dir(&this.folder).unwrap() {
            let entry = entry.unwrap();
            if entry.path().extension() != Some("log".as_ref()) {
                fs::copy(entry.path(), this.copy_dir().join(entry.file_name())).unwrap();
            }
        }
        (this, store)
    }

    fn copy_dir(&self) -> PathBuf {
        self.root.join("aside")
    }

    /// Makes the database start a new write-ahead log.
    fn rotate_wal(&self) {
        for log in logs(&self.folder) {
            let link = self.copy_dir().join(log.file_name().unwrap());
            if !link.exists() {
                fs::hard_link(log, link).unwrap();
            }
        }
        let number = logs(&self.copy_dir()).len().to_string();
        let engine = self.disk.0.lock().unwrap();
        engine.as_ref().unwrap().checkpoint(&self.root.join(number)).unwrap();
    }

    /// Closes the database and restores the files as after a power cut; returns its write-ahead logs.
    fn restore_files(&self) -> Vec<PathBuf> {
        drop(self.disk.0.lock().unwrap().take());
        fs::remove_dir_all(&self.folder).unwrap();
        fs::create_dir_all(&self.folder).unwrap();
        for entry in fs::read_dir(self.copy_dir()).unwrap() {
            let entry = entry.unwrap();
            fs::copy(entry.path(), self.folder.join(entry.file_name())).unwrap();
        }
        logs(&self.folder)
    }
}

#[test]
fn gap_between_log_wal_files_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let open = |datadir: &Datadir| LogStore::open(datadir).unwrap().0;
    let (unfinished, log) = UnflushedDatabase::begin(folder.path(), data.join("log"), open);
    let marker = fs::read(data.join("marker")).unwrap();
    for index in 1..=ENTRIES {
        log.append(&records(index..=index)).unwrap();
        log.sync().unwrap();
        if index % ENTRIES_PER_FILE == 0 {
            unfinished.rotate_wal();
        }
    }
    drop(log);
    assert_eq!(unfinished.restore_files().len(), 4);
    let (log, _) = LogStore::open(&real_datadir(&data)).unwrap();
    assert_eq!(log.read(1..999, usize::MAX).unwrap(), records(1..=ENTRIES));
    drop(log);

    for (at, hole) in DAMAGES {
        let logs = unfinished.restore_files();
        fs::write(data.join("marker"), &marker).unwrap();
        hole(&logs[at]);
        assert_log_refused(&data);
    }
}

#[test]
fn gap_in_state_wal_of_an_earlier_release_is_replayed_from_the_log() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let founding = account_and_variable_entries();
    let entry = |index: u64| match founding.get(usize::try_from(index).unwrap()) {
        Some(entry) => entry.clone(),
        None => set_secret(index),
    };
    let generation = data.join("state").join(format!("{:020}", 1));
    let open = |datadir: &Datadir| StateStore::open(datadir).unwrap();
    let (unfinished, store) = UnflushedDatabase::begin(folder.path(), generation, open);
    for index in 0..ENTRIES {
        store.apply(&[entry(index)]).unwrap();
        if (index + 1) % ENTRIES_PER_FILE == 0 {
            unfinished.rotate_wal();
        }
    }
    let whole = store.state_hash().unwrap();
    drop(store);
    assert_eq!(unfinished.restore_files().len(), 4);
    assert_eq!(open(&real_datadir(&data)).state_hash().unwrap(), whole);

    for (at, hole) in DAMAGES {
        hole(&unfinished.restore_files()[at]);
        let store = open(&real_datadir(&data));
        let applied = store.applied().map(|mark| mark.index);
        assert!(applied < Some(ENTRIES - 1), "what follows the hole was applied over it");
        for index in applied.map_or(0, |applied| applied + 1)..ENTRIES {
            store.apply(&[entry(index)]).unwrap();
        }
        assert_eq!(store.state_hash().unwrap(), whole);
    }
}
