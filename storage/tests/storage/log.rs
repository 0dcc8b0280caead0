//! The log on a simulated disk and on RocksDB: one suite for both.

use bytes::Bytes;
use conclave_storage::datadir::marker::{DiskCheck, DiskState, LogProgress};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::{Batch, Durability, Profile};
use conclave_storage::{Datadir, LogMetadata, LogRecord, LogStore, StorageError};

use crate::fixtures::{real_datadir, record, records, simulated_datadir};

fn on_both_disks(check: impl Fn(&dyn Fn() -> Datadir)) {
    let disk = SimDisk::new(1);
    check(&|| simulated_datadir(&disk).0);
    let folder = tempfile::tempdir().unwrap();
    check(&|| real_datadir(folder.path()));
}

fn indexes(records: &[LogRecord]) -> Vec<u64> {
    records.iter().map(|record| record.index).collect()
}

#[test]
fn appended_entries_and_vote_are_read_after_reopen() {
    on_both_disks(|datadir| {
        let (log, found) = LogStore::open(&datadir()).unwrap();
        assert_eq!((found.last, found.open_count), (None, 1));
        assert_eq!(log.vote(), None);
        log.save_vote(b"term 1").unwrap();
        log.append(&records(0..=4)).unwrap();
        log.append(&records(5..=9)).unwrap();
        assert_eq!(log.read(0..100, usize::MAX).unwrap(), records(0..=9));
        log.save_committed(b"id-7").unwrap();
        log.sync().unwrap();
        drop(log);
        let (log, found) = LogStore::open(&datadir()).unwrap();
        assert_eq!((found.entries, found.open_count), (10, 2));
        assert_eq!(log.last(), Some((9, Bytes::from("id-9"))));
        assert_eq!(log.vote(), Some(Bytes::from("term 1")));
        assert_eq!(log.read_committed().unwrap(), Some(Bytes::from("id-7")));
        assert_eq!(log.read(3..6, usize::MAX).unwrap(), records(3..=5));
    });
}

#[test]
fn timeline_record_outlives_a_truncation_and_a_reopen() {
    on_both_disks(|datadir| {
        let (log, _) = LogStore::open(&datadir()).unwrap();
        assert_eq!(log.read_metadata(LogMetadata::Timeline).unwrap(), None);
        log.append(&records(1..=4)).unwrap();
        log.save_metadata(LogMetadata::Timeline, b"first").unwrap();
        log.save_metadata(LogMetadata::Timeline, b"second").unwrap();
        log.truncate_after(None).unwrap();
        drop(log);
        let (log, _) = LogStore::open(&datadir()).unwrap();
        assert_eq!(log.read_metadata(LogMetadata::Timeline).unwrap(), Some(Bytes::from("second")));
    });
}

#[test]
fn out_of_order_append_is_refused() {
    on_both_disks(|datadir| {
        let (log, _) = LogStore::open(&datadir()).unwrap();
        assert!(matches!(log.append(&[record(2)]), Err(StorageError::InvalidOperation(_))));
        log.append(&[record(1)]).unwrap();
        assert!(matches!(log.append(&[record(3)]), Err(StorageError::InvalidOperation(_))));
        assert!(matches!(
            log.append(&[record(2), record(4)]),
            Err(StorageError::InvalidOperation(_))
        ));
        assert_eq!(indexes(&log.read(0..9, usize::MAX).unwrap()), [1]);
    });
}

#[test]
fn log_read_respects_byte_limit_but_returns_one_entry() {
    on_both_disks(|datadir| {
        let (log, _) = LogStore::open(&datadir()).unwrap();
        log.append(&records(1..=9)).unwrap();
        assert_eq!(indexes(&log.read(2..9, 1).unwrap()), [2]);
        assert_eq!(indexes(&log.read(2..9, 40).unwrap()), [2, 3]);
        assert_eq!(indexes(&log.read(9..9, 40).unwrap()), [0_u64; 0]);
    });
}

#[test]
fn truncated_log_accepts_new_entries() {
    on_both_disks(|datadir| {
        let (log, _) = LogStore::open(&datadir()).unwrap();
        log.append(&records(0..=9)).unwrap();
        log.sync().unwrap();
        log.truncate_after(Some(5)).unwrap();
        let other = LogRecord { payload: Bytes::from("another history"), ..record(6) };
        log.append(std::slice::from_ref(&other)).unwrap();
        log.sync().unwrap();
        drop(log);
        let (log, found) = LogStore::open(&datadir()).unwrap();
        assert_eq!(found.last, Some((6, Bytes::from("id-6"))));
        assert_eq!(log.read(6..7, usize::MAX).unwrap(), [other]);
        log.truncate_after(None).unwrap();
        assert_eq!(log.last(), None);
        log.append(&records(0..=2)).unwrap();
        drop(log);
        let (log, _) = LogStore::open(&datadir()).unwrap();
        assert_eq!(indexes(&log.read(0..9, usize::MAX).unwrap()), [0, 1, 2]);
    });
}

#[test]
fn purge_beyond_durable_snapshot_is_refused() {
    let disk = SimDisk::new(1);
    let (datadir, points) = simulated_datadir(&disk);
    let (log, _) = LogStore::open(&datadir).unwrap();
    log.append(&records(0..=9)).unwrap();
    assert!(matches!(log.purge_upto(5, b"id-5"), Err(StorageError::InvalidOperation(_))));
    assert_eq!(log.last_purged(), None);
    points.arm("bug=purge_before_snapshot").unwrap();
    log.purge_upto(5, b"id-5").unwrap();
    assert_eq!(log.last_purged(), Some((5, Bytes::from("id-5"))));
    assert_eq!(indexes(&log.read(0..20, usize::MAX).unwrap()), [6, 7, 8, 9]);
    assert!(matches!(log.check_no_gap_after(Some(4)), Err(StorageError::OldDisk { .. })));
    assert!(matches!(log.check_no_gap_after(None), Err(StorageError::OldDisk { .. })));
    log.check_no_gap_after(Some(5)).unwrap();
    log.truncate_after(Some(5)).unwrap();
    log.append(&records(6..=7)).unwrap();
    // A snapshot from the leader lets the log jump ahead.
    log.purge_upto(100, b"id-100").unwrap();
    assert_eq!(log.last(), Some((100, Bytes::from("id-100"))));
    log.append(&records(101..=103)).unwrap();
    log.sync().unwrap();
    disk.crash(3);
    let (log, _) = LogStore::open(&simulated_datadir(&disk).0).unwrap();
    assert_eq!(indexes(&log.read(0..200, usize::MAX).unwrap()), [101, 102, 103]);
    assert_eq!(log.last_purged(), Some((100, Bytes::from("id-100"))));
}

#[test]
fn purge_with_conflicting_log_id_removes_all_entries() {
    let disk = SimDisk::new(1);
    let (datadir, points) = simulated_datadir(&disk);
    points.arm("bug=purge_before_snapshot").unwrap();
    let (log, _) = LogStore::open(&datadir).unwrap();
    log.append(&records(0..=9)).unwrap();
    log.sync().unwrap();
    log.purge_upto(5, b"of another leader").unwrap();
    assert_eq!(log.last(), Some((5, Bytes::from("of another leader"))));
    assert_eq!(indexes(&log.read(0..20, usize::MAX).unwrap()), [0; 0]);
    log.append(&records(6..=7)).unwrap();
    log.sync().unwrap();
    disk.crash(3);
    let (log, _) = LogStore::open(&simulated_datadir(&disk).0).unwrap();
    assert_eq!(indexes(&log.read(0..20, usize::MAX).unwrap()), [6, 7]);
}

#[test]
fn entries_outside_the_cache_are_read_from_disk() {
    on_both_disks(|datadir| {
        let (log, _) = LogStore::open(&datadir()).unwrap();
        let large = |index| LogRecord { payload: vec![7; 9 << 20].into(), ..record(index) };
        for index in 1..=9 {
            log.append(&[large(index)]).unwrap();
        }
        assert_eq!(log.read(1..3, usize::MAX).unwrap(), [large(1), large(2)]);
        log.truncate_after(Some(2)).unwrap();
        assert_eq!(log.last(), Some((2, Bytes::from("id-2"))));
        log.append(&[large(3)]).unwrap();
        assert_eq!(indexes(&log.read(1..9, usize::MAX).unwrap()), [1, 2, 3]);
    });
}

const MIB: usize = 1 << 20;

fn append_mebibytes(log: &LogStore, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        log.append(&[LogRecord { payload: vec![7; MIB].into(), ..record(index) }]).unwrap();
    }
}

fn verify(log: &LogStore) -> Result<(), StorageError> {
    let mut next = Some(0);
    while let Some(from) = next {
        next = log.verify(from, 3 * MIB)?;
    }
    Ok(())
}

#[test]
fn sizes_survive_a_reopen_after_a_truncation_and_a_purge() {
    on_both_disks(|datadir| {
        let first = datadir();
        first.fail_points().arm("bug=purge_before_snapshot").unwrap();
        let (log, _) = LogStore::open(&first).unwrap();
        append_mebibytes(&log, 1..=30);
        log.truncate_after(Some(8)).unwrap();
        log.append(&records(9..=35)).unwrap();
        append_mebibytes(&log, 36..=60);
        log.purge_upto(3, b"id-3").unwrap();
        log.close().unwrap();
        let sizes = |log: &LogStore| [0, 5, 20, 40, 59].map(|index| log.bytes_after(index));
        let before = sizes(&log);
        drop((log, first));
        let (log, found) = LogStore::open(&datadir()).unwrap();
        assert_eq!((found.entries, sizes(&log)), (57, before));
        log.append(&records(61..=62)).unwrap();
        assert_eq!(indexes(&log.read(0..7, usize::MAX).unwrap()), [4, 5, 6]);
        verify(&log).unwrap();
    });
}

#[test]
fn damage_among_old_entries_is_left_to_the_verification() {
    for (index, is_deleted) in [(4_u64, false), (4, true), (5, true), (24, false)] {
        let disk = SimDisk::new(1);
        let datadir = simulated_datadir(&disk).0;
        let (log, _) = LogStore::open(&datadir).unwrap();
        append_mebibytes(&log, 1..=25);
        log.close().unwrap();
        drop(log);
        let engine = datadir.disk().open_engine(&datadir.log_dir(), Profile::Log).unwrap();
        let (key, mut batch) = ([&[0x10][..], &index.to_be_bytes()].concat(), Batch::new());
        let mut value = engine.get(&key).unwrap().unwrap();
        value[100] ^= 1;
        if is_deleted {
            batch.delete(&key);
        } else {
            batch.put(&key, &value);
        }
        engine.write(&batch, Durability::Synced).unwrap();
        drop(engine);
        let opened = LogStore::open(&datadir);
        assert_eq!(opened.is_ok(), index < 24);
        let result = opened.and_then(|(log, _)| verify(&log));
        assert!(matches!(result, Err(StorageError::Corrupt { .. })), "{index}: {result:?}");
    }
}

#[test]
fn failed_sync_stops_the_log() {
    let disk = SimDisk::new(1);
    let (log, _) = LogStore::open(&simulated_datadir(&disk).0).unwrap();
    log.append(&records(1..=2)).unwrap();
    disk.fail_sync(1);
    assert!(matches!(log.sync(), Err(StorageError::Io { .. })));
    assert!(matches!(log.sync(), Err(StorageError::Stopped { .. })));
    assert!(matches!(log.append(&[record(3)]), Err(StorageError::Stopped { .. })));
    assert!(matches!(log.save_vote(b"x"), Err(StorageError::Stopped { .. })));
}

#[test]
fn full_disk_stops_the_log() {
    let disk = SimDisk::new(1);
    let (log, _) = LogStore::open(&simulated_datadir(&disk).0).unwrap();
    disk.fail_write(1);
    assert!(matches!(log.append(&[record(1)]), Err(StorageError::Io { .. })));
    assert!(matches!(log.append(&[record(1)]), Err(StorageError::Stopped { .. })));
    assert_eq!(log.last(), None);
}

#[test]
fn old_disk_of_peer_is_refused_after_restart() {
    let disk = SimDisk::new(1);
    let (log, _) = LogStore::open(&simulated_datadir(&disk).0).unwrap();
    let progress = |last_index| LogProgress { vote_term: 1, last_term: 1, last_index };
    let storage = log.storage_id();
    let shown = DiskState { storage, generation: 3 << 32, progress: progress(10) };
    assert_eq!(log.check_peer(7, shown).unwrap(), DiskCheck::Current);
    log.record_peer_progress(7, progress(5000)).unwrap();
    log.sync().unwrap();
    disk.crash(5);
    let (log, _) = LogStore::open(&simulated_datadir(&disk).0).unwrap();
    let back = DiskState { generation: 4 << 32, ..shown };
    let remembered = DiskState { progress: progress(5000), ..shown };
    assert_eq!(log.check_peer(7, back).unwrap(), DiskCheck::OldDisk { remembered });
    let current = DiskState { generation: 4 << 32, progress: progress(5000), ..shown };
    assert_eq!(log.check_peer(7, current).unwrap(), DiskCheck::Current);
    log.remove_peer(7).unwrap();
    assert_eq!(log.check_peer(7, back).unwrap(), DiskCheck::Current);
}
