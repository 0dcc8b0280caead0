//! Tests of the files of sealed audit segments: how they are written, missed, replaced, backed up and removed.

use std::path::PathBuf;

use conclave_domain::model::command::Command;
use conclave_domain::types::digest::hex;
use conclave_storage::audit::{AuditQuery, IdField, Order, SealedSegment};
use conclave_storage::backup::{BackupReader, BackupSource};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::integrity::Verification;
use conclave_storage::{Datadir, StateStore, StorageError};

use crate::audit::{
    all_records, append, apply, checkpoint, compact, empty_store, new_datadir, search, text,
};
use crate::backups::{make_backup, master};
use crate::crash::copy_snapshot;
use crate::fixtures::simulated_datadir;
use crate::golden::assert_golden;

/// Has 35 records in blocks of five.
fn store_with(datadir: &Datadir, segment_records: u32, text: fn(u64) -> String) -> StateStore {
    let store = empty_store(datadir);
    store.fail_points().set_segment_records(segment_records);
    for _ in 0..7 {
        append(&store, 5, 0, text);
    }
    store
}

/// Its segments end with the records 10, 20 and 30.
fn sealed_store() -> StateStore {
    let store = store_with(&new_datadir(), 10, text);
    assert_eq!(compact(&store), 6);
    store
}

fn from_snapshot_of(other: &StateStore) -> StateStore {
    let (store, snapshot) =
        (StateStore::open(&new_datadir()).unwrap(), other.build_snapshot().unwrap());
    let received = copy_snapshot(store.datadir(), &snapshot, &snapshot.manifest().encode());
    store.install_snapshot(&received.unwrap()).unwrap();
    store
}

fn files(store: &StateStore) -> Vec<PathBuf> {
    let group = store.datadir().segments_dir().join(format!("{:020}", 0));
    let mut names = store.datadir().disk().list_dir(&group).unwrap();
    names.sort();
    names.iter().map(|name| group.join(name)).collect()
}

fn read(store: &StateStore, at: usize) -> Vec<u8> {
    store.datadir().disk().read_file(&files(store)[at], 1 << 20).unwrap().unwrap()
}

fn segment(store: &StateStore, number: u64) -> SealedSegment {
    store.read(|view| view.audit_chain().sealed_segment(number)).unwrap()
}

fn pack(store: &StateStore, first: u64, last: u64) -> Option<Vec<u8>> {
    store.read(|view| view.audit_chain().pack(first..last + 1)).unwrap()
}

fn missing(store: &StateStore) -> Vec<(u64, u64)> {
    store.survey_segments().unwrap().iter().map(|all| (all.start, all.end - 1)).collect()
}

fn expire_before(store: &StateStore, first: u64) {
    let base = store.audit_records(first - 1, 1, 0).unwrap()[0].1.hash;
    let head = store.read(|view| view.state.audit_head());
    apply(store, Command::CheckpointAudit { checkpoint: checkpoint(head) });
    apply(store, Command::TrimAudit { first, base });
}

#[test]
fn member_with_only_a_snapshot_reports_what_it_lacks_until_it_has_fetched_it() {
    let sender = sealed_store();
    let store = from_snapshot_of(&sender);
    assert_eq!(store.state_hash().unwrap(), sender.state_hash().unwrap());
    assert_eq!(missing(&store), [(1, 30)]);
    assert_eq!(store.audit_records(31, 9, usize::MAX).unwrap().len(), 5);
    assert_eq!(pack(&store, 1, 10), None);

    let by_actor = AuditQuery { ids: vec![(&[IdField::Actor], "web-5")], ..AuditQuery::default() };
    // The sender can have cut its segments elsewhere, or not at all.
    let senders = [
        store_with(&new_datadir(), 15, text),
        store_with(&new_datadir(), 99, text),
        sealed_store(),
    ];
    for (sender, last) in senders.iter().zip([30, 20, 10]) {
        for order in [Order::OldestFirst, Order::NewestFirst] {
            let result = search(&store, &by_actor, order);
            assert!(matches!(result, Err(StorageError::AuditRecordsMissing { .. })), "{result:?}");
        }
        compact(sender);
        store
            .repair_segment(&segment(&store, last), &pack(sender, last - 9, last).unwrap())
            .unwrap();
    }
    assert_eq!(missing(&store), []);
    assert_eq!(all_records(&store), all_records(&sender));
    let found = |store| search(store, &by_actor, Order::NewestFirst).unwrap();
    assert_eq!(found(&store), found(&sender));
}

#[test]
fn repair_refuses_records_that_do_not_lead_to_the_hash_in_the_state() {
    let sender = sealed_store();
    let store = from_snapshot_of(&sender);
    let forger = store_with(&new_datadir(), 10, |n| text(if n == 15 { 16 } else { n }));
    let right = pack(&sender, 11, 20).unwrap();
    let wrong = [
        pack(&forger, 11, 20),
        pack(&sender, 11, 19),
        pack(&sender, 12, 20),
        pack(&sender, 11, 21),
    ];
    let truncated = (0..right.len()).map(|len| right[..len].to_vec());
    for packed in wrong.into_iter().map(Option::unwrap).chain(truncated) {
        let result = store.repair_segment(&segment(&store, 20), &packed);
        assert!(matches!(result, Err(StorageError::Corrupt { .. })), "{result:?}");
    }
    store.repair_segment(&segment(&store, 20), &right).unwrap();
    assert_eq!(missing(&store), [(1, 10), (21, 30)]);
    let parts = [pack(&sender, 21, 23).unwrap(), pack(&sender, 24, 30).unwrap()];
    store.repair_segment(&segment(&store, 30), &parts.concat()).unwrap();
    assert_eq!(missing(&store), [(1, 10)]);
}

#[test]
fn verification_finds_any_changed_byte_and_the_node_continues() {
    let store = sealed_store();
    let (intact, records, path) = (read(&store, 1), all_records(&store), &files(&store)[1]);
    let flipped = (0..intact.len()).map(|at| {
        let mut bytes = intact.clone();
        bytes[at] ^= 0x10;
        bytes
    });
    let others = [
        Vec::new(),
        intact[..intact.len() - 1].to_vec(),
        [&intact[..], b"\n"].concat(),
        read(&store, 0),
    ];
    let (log, _) = conclave_storage::LogStore::open(store.datadir()).unwrap();
    for bytes in flipped.chain(others) {
        store.datadir().disk().replace_file(path, &bytes).unwrap();
        let mut position = Some(Verification::default());
        while let Some(current) = position {
            position = current.step(&log, &store, true).unwrap();
        }
        assert_eq!(missing(&store), [(11, 20)]);
        assert!(!store.recheck_segment(&segment(&store, 20)).unwrap());
        store.datadir().disk().replace_file(path, &intact).unwrap();
        assert!(store.recheck_segment(&segment(&store, 20)).unwrap());
        assert_eq!(missing(&store), []);
    }
    assert_eq!(all_records(&store), records);
    append(&store, 1, 0, text);
}

#[test]
fn records_on_both_sides_of_a_missing_segment_can_be_read_and_verified() {
    let store = sealed_store();
    let (records, version) = (all_records(&store), store.current());
    store.datadir().disk().remove(&files(&store)[1]).unwrap();
    let view = version.view();
    let chain = view.audit_chain();
    assert_eq!(chain.records_until_missing(4, 99, usize::MAX).unwrap(), records[3..10]);
    let result = chain.records_until_missing(15, 99, usize::MAX);
    assert!(matches!(result, Err(StorageError::AuditRecordsMissing { last: 20, .. })));
    for (first, previous) in [(21, 19), (23, 21), (35, 33)] {
        assert_eq!(chain.head_from(first).unwrap().base, records[previous].1.hash);
    }
    assert_eq!(chain.verify_sealed().unwrap(), 10);
}

#[test]
fn sealing_loses_no_record_in_a_crash() {
    let records = all_records(&sealed_store());
    for seed in 0..200 {
        let disk = SimDisk::new(seed);
        let store = store_with(&simulated_datadir(&disk).0, 10, text);
        store.sync().unwrap();
        let nth = u32::try_from(seed / 2 % 20 + 1).unwrap();
        if seed % 2 == 0 {
            disk.fail_write(nth);
        } else {
            disk.fail_sync(nth);
        }
        while store
            .compact_audit_chain()
            .and_then(|was_due| store.sync().map(|()| was_due))
            .unwrap_or(false)
        {}

        let store = StateStore::open(&simulated_datadir(&disk.image(seed)).0).unwrap();
        assert_eq!(all_records(&store), records, "seed {seed}");
        store.fail_points().set_segment_records(10);
        compact(&store);
        assert_eq!(missing(&store), [], "seed {seed}");
        store.remove_unused_segments().unwrap();
        assert_eq!((all_records(&store), files(&store).len()), (records.clone(), 3), "seed {seed}");
    }
}

#[test]
fn files_of_expired_records_are_removed_after_their_last_reader() {
    let store = sealed_store();
    let (records, reader) = (all_records(&store), store.current());
    expire_before(&store, 25);
    compact(&store);
    store.remove_unused_segments().unwrap();
    assert_eq!(reader.view().audit_chain().records(0, 99, usize::MAX).unwrap(), records);
    drop(reader);
    store.remove_unused_segments().unwrap();
    assert_eq!(files(&store).len(), 1);
    assert_eq!(store.audit_records(0, 11, usize::MAX).unwrap(), records[24..]);

    let other = from_snapshot_of(&store);
    assert_eq!(missing(&other), [(25, 30)]);
    other.repair_segment(&segment(&other, 30), &pack(&store, 25, 30).unwrap()).unwrap();
    assert_eq!(all_records(&other), all_records(&store));
    let by_actor = AuditQuery { ids: vec![(&[IdField::Actor], "web-27")], ..AuditQuery::default() };
    assert_eq!(search(&other, &by_actor, Order::OldestFirst).unwrap()[0], records[26]);
}

#[test]
fn files_that_the_state_does_not_name_are_kept_until_nothing_is_missing() {
    let (sender, store) = (sealed_store(), store_with(&new_datadir(), 15, text));
    compact(&store);
    append(&sender, 1, 0, text);
    let snapshot = sender.build_snapshot().unwrap();
    let received = copy_snapshot(store.datadir(), &snapshot, &snapshot.manifest().encode());
    store.install_snapshot(&received.unwrap()).unwrap();
    assert_eq!(missing(&store), [(1, 30)], "its own file that ends with 30 has another index");
    store.remove_unused_segments().unwrap();
    assert_eq!(files(&store).len(), 2);
    for last in [10, 20, 30] {
        store
            .repair_segment(&segment(&store, last), &pack(&sender, last - 9, last).unwrap())
            .unwrap();
    }
    store.remove_unused_segments().unwrap();
    assert_eq!(files(&store), files(&sender));
    assert_eq!(all_records(&store), all_records(&sender));
}

#[test]
fn backup_has_all_segments_or_states_how_many_records_it_lacks() {
    let restore = |store: &StateStore| {
        let (backup, restored) = (make_backup(store), StateStore::open(&new_datadir()).unwrap());
        let mut reader = BackupReader::open(backup.bytes.as_slice(), &master(1)).unwrap();
        reader.install(&restored, |_| {}).unwrap();
        (reader.contents().segments.missing_records, restored)
    };
    let store = sealed_store();
    let (lacking, restored) = restore(&store);
    assert_eq!((lacking, all_records(&restored)), (0, all_records(&store)));

    store.datadir().disk().remove(&files(&store)[1]).unwrap();
    let source = BackupSource::new(store.build_snapshot().unwrap(), store.hold_audit_records());
    assert!(matches!(source, Err(StorageError::AuditRecordsMissing { first: 11, last: 20, .. })));
    store.set_missing_status(std::iter::once(11..21).collect(), store.lost_audit_records());
    let (lacking, restored) = restore(&store);
    assert_eq!((lacking, missing(&restored)), (10, vec![(11, 20)]));
}

/// If a new version of Zstandard changes the bytes of the page, test that the old file can still be read.
#[test]
fn segment_file_matches_its_golden_file() {
    let store = sealed_store();
    let name = files(&store).swap_remove(0);
    let text = format!("{}\n{}\n", name.file_name().unwrap().display(), hex(&read(&store, 0)));
    assert_golden("audit_segment_file_v1.txt", &text);
}
