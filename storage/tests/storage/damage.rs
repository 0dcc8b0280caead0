//! Damaged, missing, old and foreign files are detected at open, and the error says what to do.

use std::fs;
use std::path::{Path, PathBuf};

use conclave_domain::types::digest::sha256;
use conclave_storage::integrity::Verification;
use conclave_storage::repair::{Assessment, last_repair};
use conclave_storage::{Datadir, FailPoints, LogStore, StateStore, StorageError};

use crate::crash::copy_snapshot;
use crate::fixtures::{create_account_and_variable, real_datadir, records, set_secret};

fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == ending))
        .collect();
    found.sort();
    found
}

fn write_log(root: &Path, upto: u64) {
    let (log, _) = LogStore::open(&real_datadir(root)).unwrap();
    for index in 1..=upto {
        log.append(&records(index..=index)).unwrap();
    }
    log.sync().unwrap();
}

fn newest_wal(root: &Path) -> PathBuf {
    let logs = files(&root.join("log"), "log");
    logs.into_iter().rfind(|path| fs::metadata(path).unwrap().len() > 0).unwrap()
}

fn flip_bit(path: &Path, at: u64) {
    let mut bytes = fs::read(path).unwrap();
    let at = usize::try_from(at).unwrap();
    bytes[at] ^= 0x10;
    fs::write(path, bytes).unwrap();
}

#[test]
fn flipped_bit_in_write_ahead_log_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    write_log(folder.path(), 200);
    let wal = newest_wal(folder.path());
    flip_bit(&wal, fs::metadata(&wal).unwrap().len() / 2);
    let fault = LogStore::open(&real_datadir(folder.path())).err().expect("damage must be noticed");
    assert!(
        matches!(fault, StorageError::Corrupt { .. } | StorageError::OldDisk { .. }),
        "{fault}"
    );
    let fault = fault.with_remedy();
    assert!(fault.to_string().contains("cluster seed --replace"), "{fault}");
}

#[test]
fn log_without_one_of_its_files_is_refused_with_the_remedy() {
    for ending in ["CURRENT", "MANIFEST", ".sst", ".log"] {
        let folder = tempfile::tempdir().unwrap();
        write_log(folder.path(), 100);
        // The second open turns the first entries into a table.
        let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
        log.append(&records(101..=110)).unwrap();
        log.sync().unwrap();
        drop(log);
        for entry in fs::read_dir(folder.path().join("log")).unwrap().map(Result::unwrap) {
            if entry.file_name().to_str().unwrap().contains(ending) {
                fs::remove_file(entry.path()).unwrap();
            }
        }
        let fault = LogStore::open(&real_datadir(folder.path())).err().expect(ending).with_remedy();
        assert!(
            matches!(fault, StorageError::Unrepairable(_) | StorageError::OldDisk { .. }),
            "{ending}: {fault}"
        );
    }
}

#[test]
fn truncated_unsynced_log_tail_is_dropped() {
    let folder = tempfile::tempdir().unwrap();
    {
        let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
        log.append(&records(1..=10)).unwrap();
        log.sync().unwrap();
        for index in 11..=20 {
            log.append(&records(index..=index)).unwrap();
        }
    }
    let wal = newest_wal(folder.path());
    let len = fs::metadata(&wal).unwrap().len();
    fs::OpenOptions::new().write(true).open(&wal).unwrap().set_len(len - 7).unwrap();
    let (log, found) = LogStore::open(&real_datadir(folder.path())).unwrap();
    assert_eq!(found.last.map(|(index, _)| index), Some(19));
    log.append(&records(20..=25)).unwrap();
    log.sync().unwrap();
    drop(log);
    let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
    assert_eq!(log.read(1..99, usize::MAX).unwrap(), records(1..=25));
}

#[test]
fn corrupt_unsynced_log_tail_is_dropped() {
    let folder = tempfile::tempdir().unwrap();
    let synced = {
        let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
        log.append(&records(1..=10)).unwrap();
        log.sync().unwrap();
        let synced = fs::metadata(newest_wal(folder.path())).unwrap().len();
        for index in 11..=20 {
            log.append(&records(index..=index)).unwrap();
        }
        synced
    };
    let wal = newest_wal(folder.path());
    let len = fs::metadata(&wal).unwrap().len();
    flip_bit(&wal, synced + (len - synced) / 2);
    let (log, found) = LogStore::open(&real_datadir(folder.path())).unwrap();
    let last = found.last.map(|(index, _)| index).unwrap();
    assert!((10..20).contains(&last), "{last}");
    log.append(&records(last + 1..=25)).unwrap();
    log.sync().unwrap();
    drop(log);
    let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
    assert_eq!(log.read(1..99, usize::MAX).unwrap(), records(1..=25));
}

#[test]
fn loss_of_synced_log_tail_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    write_log(folder.path(), 20);
    let wal = newest_wal(folder.path());
    let len = fs::metadata(&wal).unwrap().len();
    fs::OpenOptions::new().write(true).open(&wal).unwrap().set_len(len - 7).unwrap();
    let fault = LogStore::open(&real_datadir(folder.path())).err().expect("loss must be noticed");
    assert!(matches!(fault, StorageError::OldDisk { .. }), "{fault}");
    assert!(fault.to_string().contains("must not vote"), "{fault}");
}

#[test]
fn restored_or_missing_log_directory_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    let aside = tempfile::tempdir().unwrap();
    write_log(folder.path(), 5);
    copy_all(&folder.path().join("log"), &aside.path().join("log"));
    {
        let (log, _) = LogStore::open(&real_datadir(folder.path())).unwrap();
        log.save_vote(b"newer").unwrap();
    }
    fs::remove_dir_all(folder.path().join("log")).unwrap();
    copy_all(&aside.path().join("log"), &folder.path().join("log"));
    let fault =
        LogStore::open(&real_datadir(folder.path())).err().expect("an old log must be noticed");
    assert!(matches!(fault, StorageError::OldDisk { .. }), "{fault}");
    fs::remove_dir_all(folder.path().join("log")).unwrap();
    let fault =
        LogStore::open(&real_datadir(folder.path())).err().expect("a lost log must be noticed");
    assert!(matches!(fault, StorageError::OldDisk { .. }), "{fault}");
}

#[test]
fn missing_marker_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    write_log(folder.path(), 5);
    fs::remove_file(folder.path().join("marker")).unwrap();
    let fault =
        LogStore::open(&real_datadir(folder.path())).err().expect("a lost marker must be noticed");
    assert!(matches!(fault, StorageError::OldDisk { .. }), "{fault}");
}

#[test]
fn flipped_bit_in_table_file_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    let generation = {
        let datadir = real_datadir(folder.path());
        let store = StateStore::open(&datadir).unwrap();
        create_account_and_variable(&store);
        store.apply(&(5..200).map(set_secret).collect::<Vec<_>>()).unwrap();
        // Building a snapshot writes the rows out to a table file; the snapshot itself then goes.
        store.build_snapshot().unwrap();
        datadir.state_dir().join(format!("{:020}", 1))
    };
    fs::remove_dir_all(folder.path().join("snapshots")).unwrap();
    let table = files(&generation, "sst").pop().unwrap();
    for at in [100, fs::metadata(&table).unwrap().len() / 2] {
        flip_bit(&table, at);
    }
    let opened = StateStore::open(&real_datadir(folder.path()));
    let fault = match opened {
        Err(fault) => fault,
        Ok(store) => store.state_hash().expect_err("damage must be noticed"),
    };
    assert!(matches!(fault, StorageError::Corrupt { .. }), "{fault}");
}

#[test]
fn table_that_was_damaged_before_its_first_snapshot_gets_into_none() {
    for has_earlier_snapshot in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let datadir = real_datadir(folder.path());
        let store = StateStore::open(&datadir).unwrap();
        create_account_and_variable(&store);
        if has_earlier_snapshot {
            store.build_snapshot().unwrap();
        }
        store.apply(&(5..2000).map(set_secret).collect::<Vec<_>>()).unwrap();
        store.sync().unwrap();
        // The newest table may be the unfinished output of a compaction of the earlier rows.
        let tables = files(&datadir.state_dir().join(format!("{:020}", 1)), "sst").into_iter();
        let table = tables.max_by_key(|path| fs::metadata(path).map_or(0, |it| it.len())).unwrap();
        flip_bit(&table, fs::metadata(&table).unwrap().len() / 2);
        assert!(matches!(store.build_snapshot(), Err(StorageError::Corrupt { .. })));
        assert!(folder.path().join("damaged").exists());
    }
}

#[test]
fn deleted_directory_counts_as_repaired_whichever_access_has_noticed_it() {
    for deleted in [None, Some("snapshots"), Some("state"), Some("state/00000000000000000001")] {
        let folder = tempfile::tempdir().unwrap();
        let store = StateStore::open(&real_datadir(folder.path())).unwrap();
        create_account_and_variable(&store);
        store.build_snapshot().unwrap();
        drop(store);
        if let Some(directory) = deleted {
            fs::remove_dir_all(folder.path().join(directory)).unwrap();
        }
        let target = folder.path().join("snapshots/building/data.tmp/000017.sst");
        fs::write(folder.path().join("damaged"), format!("cannot link {}", target.display()))
            .unwrap();

        let datadir = real_datadir(folder.path());
        let assessment = Assessment::after_alarm(&datadir).unwrap().unwrap();
        assert_eq!(assessment.finish(None).unwrap(), deleted.is_some(), "{deleted:?}");
        assert_eq!(last_repair(&datadir).unwrap().is_some(), deleted.is_some(), "{deleted:?}");
    }
}

#[test]
fn verification_finds_damage_among_purged_entries_before_a_compaction_does() {
    let folder = tempfile::tempdir().unwrap();
    write_log(folder.path(), 2000);
    let datadir = real_datadir(folder.path());
    let store = StateStore::open(&datadir).unwrap();
    create_account_and_variable(&store);
    store.apply(&(5..2000).map(set_secret).collect::<Vec<_>>()).unwrap();
    store.build_snapshot().unwrap();
    let (log, _) = LogStore::open(&datadir).unwrap();
    log.purge_upto(1990, b"id-1990").unwrap();
    let verify = |has_other_voters| {
        let mut next = Some(Verification::default());
        while let Some(position) = next {
            next = position.step(&log, &store, has_other_voters)?;
        }
        Ok(())
    };
    verify(true).unwrap();

    let table = files(&folder.path().join("log"), "sst").remove(0);
    flip_bit(&table, fs::metadata(&table).unwrap().len() / 2);
    assert_eq!(log.verify(0, usize::MAX).unwrap(), None, "the remaining entries are intact");
    assert!(matches!(verify(false), Err(StorageError::OnlyLogDamaged(_))));
    assert!(!folder.path().join("damaged").exists(), "the only voter keeps running");
    assert!(matches!(verify(true), Err(StorageError::Corrupt { .. })));
    assert!(folder.path().join("damaged").exists());
}

#[test]
fn received_table_with_the_hash_of_its_damage_is_refused_without_harm() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let sender = StateStore::open(&real_datadir(one.path())).unwrap();
    create_account_and_variable(&sender);
    let snapshot = sender.build_snapshot().unwrap();
    let mut manifest = snapshot.manifest().clone();
    let table = files(&snapshot.dir().join("data"), "sst").pop().unwrap();
    flip_bit(&table, 100);
    let listed = manifest.files.iter_mut().find(|file| table.ends_with(&file.name)).unwrap();
    listed.sha256 = sha256(&fs::read(&table).unwrap());

    let receiver = real_datadir(two.path());
    let copied = copy_snapshot(&receiver, &snapshot, &manifest.encode());
    assert!(matches!(copied, Err(StorageError::Corrupt { .. })));
    assert!(!two.path().join("damaged").exists());
    assert!(StateStore::open(&receiver).unwrap().current_snapshot().is_none());
}

#[test]
fn missing_current_file_or_generation_is_detected() {
    let folder = tempfile::tempdir().unwrap();
    drop(StateStore::open(&real_datadir(folder.path())).unwrap());
    fs::remove_file(folder.path().join("state/CURRENT")).unwrap();
    assert!(matches!(
        StateStore::open(&real_datadir(folder.path())),
        Err(StorageError::Corrupt { .. })
    ));
    fs::write(folder.path().join("state/CURRENT"), "00000000000000000005\n").unwrap();
    assert!(matches!(
        StateStore::open(&real_datadir(folder.path())),
        Err(StorageError::Corrupt { .. })
    ));
}

#[test]
fn newer_or_invalid_data_format_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    drop(real_datadir(folder.path()));
    let open = || Datadir::open(folder.path(), FailPoints::new());
    fs::write(folder.path().join("format"), "conclave data format 2\n").unwrap();
    assert!(matches!(open(), Err(StorageError::TooNew { found: 2, known: 1, .. })));
    for text in ["conclave data format 0\n", "conclave data format 1", "", "x\n"] {
        fs::write(folder.path().join("format"), text).unwrap();
        assert!(matches!(open(), Err(StorageError::Corrupt { .. })), "{text:?}");
    }
}

#[test]
fn data_without_format_file_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    write_log(folder.path(), 1);
    fs::remove_file(folder.path().join("format")).unwrap();
    let opened = Datadir::open(folder.path(), FailPoints::new());
    assert!(matches!(opened, Err(StorageError::Corrupt { .. })));
}

#[test]
fn locked_data_directory_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let first = real_datadir(folder.path());
    let second = Datadir::open(folder.path(), FailPoints::new());
    assert!(matches!(second, Err(StorageError::Locked { .. })));
    drop(first);
    drop(real_datadir(folder.path()));
}

fn copy_all(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}
