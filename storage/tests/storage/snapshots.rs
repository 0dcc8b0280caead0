//! Snapshots on RocksDB and on the simulated disk: built, sent, resumed, installed, superseded.

use std::sync::Arc;

use conclave_domain::model::records::{Sealed, Version};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::{
    Datadir, LogStore, SnapshotFiles, SnapshotImport, StateStore, StorageError,
};

use crate::crash::copy_snapshot;
use crate::fixtures::{
    create_account_and_variable, real_datadir, record, set_secret, simulated_datadir, variable,
};

fn on_both_disks(check: impl Fn(&Datadir, &Datadir)) {
    let (one, two) = (SimDisk::new(1), SimDisk::new(2));
    check(&simulated_datadir(&one).0, &simulated_datadir(&two).0);
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    check(&real_datadir(one.path()), &real_datadir(two.path()));
}

fn state_with_entries(datadir: &Datadir, upto: u64) -> StateStore {
    let store = StateStore::open(datadir).unwrap();
    create_account_and_variable(&store);
    store.apply(&(5..=upto).map(set_secret).collect::<Vec<_>>()).unwrap();
    store
}

#[test]
fn installed_snapshot_has_same_state_hash() {
    on_both_disks(|one, two| {
        let leader = state_with_entries(one, 500);
        let snapshot = leader.build_snapshot().unwrap();
        assert_eq!(Some(snapshot.mark()), leader.applied().as_ref());
        assert_eq!(one.durable_snapshot_index(), 500);
        snapshot.verify().unwrap();
        // Applying goes on after the checkpoint and is not in it.
        leader.apply(&[set_secret(501)]).unwrap();

        let learner = StateStore::open(two).unwrap();
        let received = copy_snapshot(two, &snapshot, &snapshot.manifest().encode()).unwrap();
        learner.install_snapshot(&received).unwrap();
        assert_eq!(learner.applied_index(), 500);
        learner.apply(&[set_secret(501)]).unwrap();
        assert_eq!(learner.state_hash().unwrap(), leader.state_hash().unwrap());
        let newest = learner.current_snapshot().unwrap();
        assert_eq!(newest.manifest(), snapshot.manifest());
        newest.verify().unwrap();
        drop((learner, newest, received));

        let learner = StateStore::open(two).unwrap();
        assert_eq!(learner.state_hash().unwrap(), leader.state_hash().unwrap());
        assert_eq!(two.durable_snapshot_index(), 500);
        let value = learner.read(|view| view.secret_value(&variable(), Version(498)).unwrap());
        assert_eq!(value, Some(Sealed(b"sealed 501".to_vec())));
    });
}

#[test]
fn later_snapshots_verify_also_after_one_of_another_node_was_installed() {
    on_both_disks(|one, two| {
        // Both databases give their first table files the same name.
        let (leader, learner) = (state_with_entries(one, 500), state_with_entries(two, 100));
        learner.build_snapshot().unwrap();
        let snapshot = leader.build_snapshot().unwrap();
        let received = copy_snapshot(two, &snapshot, &snapshot.manifest().encode()).unwrap();
        learner.install_snapshot(&received).unwrap();
        for index in 501..510 {
            learner.apply(&[set_secret(index)]).unwrap();
            learner.build_snapshot().unwrap().verify().unwrap();
        }
    });
}

#[test]
fn interrupted_snapshot_import_is_resumed() {
    on_both_disks(|one, two| {
        let snapshot = state_with_entries(one, 300).build_snapshot().unwrap();
        let manifest = snapshot.manifest().encode();
        let mut import = SnapshotImport::begin(two, &manifest).unwrap();
        let (file, offset) = import.next_chunk().unwrap();
        let chunk = snapshot.read_chunk(file, offset, 100).unwrap();
        assert!(matches!(
            import.write_chunk(file, 1, &chunk),
            Err(StorageError::InvalidOperation(_))
        ));
        import.write_chunk(file, offset, &chunk).unwrap();
        let reached = import.next_chunk();
        drop(import);
        let import = SnapshotImport::begin(two, &manifest).unwrap();
        assert_eq!(import.next_chunk(), reached);
        assert!(matches!(import.finish(), Err(StorageError::InvalidOperation(_))));
        copy_snapshot(two, &snapshot, &manifest).unwrap();
    });
}

/// Sends at most this many chunks of what an incremental import lacks. Also returns the names of the tables among them.
fn send_missing(
    to: &StateStore,
    snapshot: &SnapshotFiles,
    chunks: usize,
) -> (SnapshotImport, Vec<(String, u64)>) {
    let (own, manifest) = (to.current_snapshot(), snapshot.manifest());
    let mut import =
        SnapshotImport::begin_incremental(to.datadir(), &manifest.encode(), own.as_deref())
            .unwrap();
    let missing =
        import.missing().map(|(file, offset)| (manifest.files[file].name.clone(), offset));
    let tables = missing.filter(|(name, _)| name.contains(".sst")).collect();
    for _ in 0..chunks {
        let Some((file, offset)) = import.next_chunk() else { break };
        import.write_chunk(file, offset, &snapshot.read_chunk(file, offset, 100).unwrap()).unwrap();
    }
    (import, tables)
}

#[test]
fn later_snapshot_reuses_the_intact_tables_of_an_import_and_of_the_installed_snapshot() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let leader = state_with_entries(&real_datadir(one.path()), 300);
    let learner = StateStore::open(&real_datadir(two.path())).unwrap();
    let snapshot = leader.build_snapshot().unwrap();
    // A real earlier snapshot would share its tables only until the next compaction.
    let mut earlier = snapshot.manifest().clone();
    earlier.mark.index -= 1;
    let mut import = SnapshotImport::begin(learner.datadir(), &earlier.encode()).unwrap();
    let file = earlier.files.iter().position(|file| file.name.contains(".sst")).unwrap();
    while let Some((next, offset)) = import.next_chunk().filter(|next| *next < (file, 300)) {
        import.write_chunk(next, offset, &snapshot.read_chunk(next, offset, 100).unwrap()).unwrap();
    }
    let table = &earlier.files[file].name;

    let (import, missing) = send_missing(&learner, &snapshot, usize::MAX);
    assert_eq!(missing[0], (table.clone(), 300));
    learner.install_snapshot(&import.finish().unwrap()).unwrap();
    assert_eq!(learner.state_hash().unwrap(), leader.state_hash().unwrap());

    // The new file leaves the database's own link intact.
    let damaged = learner.current_snapshot().unwrap().dir().join("data").join(table);
    let mut bytes = std::fs::read(&damaged).unwrap();
    bytes[0] ^= 1;
    std::fs::remove_file(&damaged).unwrap();
    std::fs::write(&damaged, &bytes).unwrap();
    let (import, again) = send_missing(&learner, &snapshot, 0);
    assert_eq!(again, [(table.clone(), 0)]);
    drop(import);
    bytes[0] ^= 1;
    std::fs::write(&damaged, &bytes).unwrap();
    assert_eq!(send_missing(&learner, &snapshot, 0).1, []);
    // An earlier version sends everything after the first gap.
    copy_snapshot(learner.datadir(), &snapshot, &snapshot.manifest().encode()).unwrap();
}

#[test]
fn damaged_chunk_fails_snapshot_import() {
    on_both_disks(|one, two| {
        let snapshot = state_with_entries(one, 300).build_snapshot().unwrap();
        let manifest = snapshot.manifest().encode();
        let mut import = SnapshotImport::begin(two, &manifest).unwrap();
        let mut first = true;
        while let Some((file, offset)) = import.next_chunk() {
            let mut chunk = snapshot.read_chunk(file, offset, 1000).unwrap();
            if std::mem::take(&mut first) {
                chunk[0] ^= 1;
            }
            import.write_chunk(file, offset, &chunk).unwrap();
        }
        assert!(matches!(import.finish(), Err(StorageError::Corrupt { .. })));
        copy_snapshot(two, &snapshot, &manifest).unwrap();
    });
}

#[test]
fn unused_snapshot_imports_are_removed() {
    on_both_disks(|one, two| {
        let leader = state_with_entries(one, 300);
        let snapshot = leader.build_snapshot().unwrap();
        let manifest = snapshot.manifest().encode();
        let names = || two.disk().list_dir(&two.snapshots_dir()).unwrap();

        // Refused: the state has come as far by entries.
        let ahead = state_with_entries(two, 300);
        let received = copy_snapshot(two, &snapshot, &manifest).unwrap();
        assert_eq!(names().len(), 1);
        ahead.discard_snapshot(&received);
        drop(received);
        assert_eq!(names(), Vec::<String>::new());

        // Cut off: it stays for as long as it may be gone on with, across a restart.
        leader.apply(&(301..=400).map(set_secret).collect::<Vec<_>>()).unwrap();
        let snapshot = leader.build_snapshot().unwrap();
        let manifest = snapshot.manifest().encode();
        let mut import = SnapshotImport::begin(two, &manifest).unwrap();
        let (file, offset) = import.next_chunk().unwrap();
        import.write_chunk(file, offset, &snapshot.read_chunk(file, offset, 100).unwrap()).unwrap();
        let reached = import.next_chunk();
        drop((import, ahead));
        let behind = StateStore::open(two).unwrap();
        assert_eq!(behind.import_snapshot(&manifest).unwrap().next_chunk(), reached);
        behind.apply(&(301..=400).map(set_secret).collect::<Vec<_>>()).unwrap();
        assert_eq!(names().len(), 1);
        drop(behind);
        let level = StateStore::open(two).unwrap();
        assert_eq!(names(), Vec::<String>::new());

        // The newest snapshot itself is never given up.
        let newest = level.build_snapshot().unwrap();
        level.discard_snapshot(&newest);
        drop(newest);
        assert_eq!(names().len(), 1);
        level.current_snapshot().unwrap().verify().unwrap();
    });
}

#[test]
fn snapshot_older_than_state_is_refused() {
    on_both_disks(|one, two| {
        let snapshot = state_with_entries(one, 100).build_snapshot().unwrap();
        let newer = state_with_entries(two, 200);
        let received = copy_snapshot(two, &snapshot, &snapshot.manifest().encode()).unwrap();
        assert!(matches!(
            newer.install_snapshot(&received),
            Err(StorageError::InvalidOperation(_))
        ));
        assert_eq!(newer.applied_index(), 200);
    });
}

#[test]
fn seeded_bug_installs_older_snapshot() {
    let (one, two) = (SimDisk::new(1), SimDisk::new(2));
    let snapshot = state_with_entries(&simulated_datadir(&one).0, 100).build_snapshot().unwrap();
    let (datadir, points) = simulated_datadir(&two);
    let newer = state_with_entries(&datadir, 200);
    points.arm("bug=install_over_newer").unwrap();
    let received = copy_snapshot(&datadir, &snapshot, &snapshot.manifest().encode()).unwrap();
    newer.install_snapshot(&received).unwrap();
    assert!(newer.applied_index() < 200, "the applied index went back");
}

#[test]
fn old_snapshot_is_removed_after_its_last_reader() {
    on_both_disks(|one, _| {
        let store = state_with_entries(one, 50);
        let old = store.build_snapshot().unwrap();
        store.apply(&[set_secret(51)]).unwrap();
        let new = store.build_snapshot().unwrap();
        let file = old.manifest().files.iter().position(|file| file.len > 0).unwrap();
        assert!(!old.read_chunk(file, 0, 10).unwrap().is_empty());
        drop(old);
        let names = one.disk().list_dir(&one.snapshots_dir()).unwrap();
        assert_eq!(names, [new.dir().file_name().unwrap().to_str().unwrap()]);
        assert_eq!(Arc::strong_count(&new), 2);
    });
}

#[test]
fn log_is_purged_up_to_snapshot() {
    on_both_disks(|one, _| {
        let (log, _) = LogStore::open(one).unwrap();
        for index in 0..=50 {
            log.append(&[record(index)]).unwrap();
        }
        log.sync().unwrap();
        let store = state_with_entries(one, 50);
        let snapshot = store.build_snapshot().unwrap();
        log.purge_upto(40, b"id-40").unwrap();
        assert!(matches!(log.purge_upto(60, b"id-60"), Err(StorageError::InvalidOperation(_))));
        log.purge_upto(snapshot.mark().index, &snapshot.mark().log_id).unwrap();
        log.check_no_gap_after(Some(50)).unwrap();
    });
}
