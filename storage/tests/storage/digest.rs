//! The running digest depends on what the entries write, and on nothing else. `staging` tests it for staged changes.

use conclave_domain::model::audit::{AuditTexts, BATCH_RECORDS_MAX};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::feature_level::STATE_DIGEST;
use conclave_domain::model::records::Revision;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::repair::Assessment;
use conclave_storage::{AppliedMark, CommittedEntry, SeededBug, StateStore, StorageError};

use crate::crash::copy_snapshot;
use crate::fixtures::{
    account, command_entry, create_account, declare_variable, forget_history, issue_token,
    membership, only_member, raise_level, set_secret, simulated_datadir,
};

const UPGRADE: u64 = 10;
const LAST: u64 = 75;

/// The position of each entry is its index.
fn log() -> Vec<CommittedEntry> {
    let entry = |index| match index {
        0 | 30 => membership(index),
        1 => raise_level(index, STATE_DIGEST - 1),
        2 => create_account(index),
        3 => declare_variable(index, Revision(2)),
        4 => only_member(index),
        UPGRADE => raise_level(index, STATE_DIGEST),
        40 => forget_history(index, 20),
        70 => {
            command_entry(index, Actor::Node, Command::DeleteAccount { account: account("acme") })
        }
        _ if index % 5 == 0 => issue_token(index),
        _ => set_secret(index),
    };
    (0..=LAST).map(entry).collect()
}

fn open(disk: &SimDisk) -> StateStore {
    StateStore::open(&simulated_datadir(disk).0).unwrap()
}

fn store_at(last: u64) -> StateStore {
    let store = open(&SimDisk::new(0));
    catch_up(&store, last);
    store
}

fn catch_up(store: &StateStore, last: u64) {
    let (mut log, next) = (log(), store.applied().map_or(0, |mark| mark.index + 1));
    log.retain(|entry| (next..=last).contains(&entry.index));
    store.apply(&log).unwrap();
}

pub(crate) fn digest(store: &StateStore) -> u64 {
    store.digests().unwrap().by_index[&store.applied_index()]
}

#[test]
fn digest_begins_at_its_level_and_never_changes_between_versions() {
    let store = store_at(UPGRADE - 1);
    assert_eq!(store.digests(), None);
    catch_up(&store, LAST);
    assert_eq!(
        store.digests().unwrap().by_index.into_keys().collect::<Vec<_>>(),
        [UPGRADE, 64, 72, LAST]
    );
    assert_eq!(format!("{:016x}", digest(&store)), "2cb7d8b438a7a18a");
}

#[test]
fn digest_does_not_depend_on_batching() {
    let expected = store_at(LAST).digests();
    for size in [1, 2, 3, 7, 32] {
        let store = open(&SimDisk::new(0));
        for entries in log().chunks(size) {
            store.apply(entries).unwrap();
        }
        assert_eq!(store.digests(), expected, "batches of {size}");
    }
}

#[test]
fn digest_continues_after_a_crash_or_a_snapshot() {
    let expected = digest(&store_at(LAST));
    for index in [UPGRADE - 1, UPGRADE, 39, 64, 69] {
        let (disk, joined) = (SimDisk::new(index), store_at(index / 2));
        let store = open(&disk);
        catch_up(&store, index);
        let snapshot = store.build_snapshot().unwrap();
        let copy = copy_snapshot(joined.datadir(), &snapshot, &snapshot.manifest().encode());
        joined.install_snapshot(&copy.unwrap()).unwrap();
        catch_up(&store, index + 3);
        disk.crash(index);
        drop((store, snapshot));
        for store in [&open(&disk), &joined] {
            catch_up(store, LAST);
            assert_eq!(digest(store), expected, "at entry {index}");
        }
        assert_eq!(joined.digests().unwrap().since, index);
    }
}

#[test]
fn restart_does_not_change_which_entries_a_member_has_applied_itself() {
    let (disk, source) = (SimDisk::new(0), store_at(40));
    let restart_at = |store: StateStore, last| {
        catch_up(&store, last);
        store.sync().unwrap();
        drop(store);
        open(&disk)
    };
    let store = restart_at(open(&disk), 20);
    assert!(store.digests().unwrap().since < UPGRADE);
    let snapshot = source.build_snapshot().unwrap();
    let copy = copy_snapshot(store.datadir(), &snapshot, &snapshot.manifest().encode());
    store.install_snapshot(&copy.unwrap()).unwrap();
    assert_eq!(restart_at(store, LAST).digests().unwrap().since, 40);
}

#[test]
fn digest_does_not_depend_on_audit_compaction() {
    let [compacted, plain] = [LAST; 2].map(store_at);
    let (texts, mut steps) = (AuditTexts::compressed(&vec!["{}"; BATCH_RECORDS_MAX]), 0);
    for batch in 0..9 {
        let first = 1 + batch * BATCH_RECORDS_MAX as u64;
        let body = Command::ChainAudit { node: 1, first, lost: 0, texts: texts.clone() };
        let entries = [command_entry(LAST + 1 + batch, Actor::Node, body)];
        assert_eq!(compacted.apply(&entries).unwrap(), plain.apply(&entries).unwrap());
        steps += u32::from(compacted.compact_audit_chain().unwrap());
    }
    assert_eq!((steps, compacted.digests()), (2, plain.digests()));
}

#[test]
fn restore_or_promotion_keeps_the_digest_and_forgets_the_indexes_of_the_old_log() {
    let disk = SimDisk::new(0);
    let store = open(&disk);
    catch_up(&store, LAST);
    let before = digest(&store);
    store.advance_applied_mark(AppliedMark { index: 1000, ..AppliedMark::default() }).unwrap();
    store.sync().unwrap();
    let samples = store.digests().unwrap();
    assert_eq!(samples.by_index, [(1000, before)].into());
    drop(store);
    assert_eq!(open(&disk).digests(), Some(samples));
}

#[test]
fn lost_write_changes_the_digest_for_good() {
    let disk = SimDisk::new(0);
    let faulty = open(&disk);
    catch_up(&faulty, 20);
    faulty.fail_points().seed_bug(SeededBug::HistoryEntryLost);
    catch_up(&faulty, 21);
    faulty.sync().unwrap();
    drop(faulty);
    let (faulty, healthy) = (open(&disk), store_at(20));
    for index in 21..=LAST {
        catch_up(&faulty, index);
        catch_up(&healthy, index);
        assert_ne!(digest(&faulty), digest(&healthy), "at entry {index}");
    }
}

#[test]
fn diverged_state_is_neither_changed_nor_copied_nor_opened_again() {
    let store = store_at(LAST);
    let (datadir, snapshot) = (store.datadir().clone(), store.build_snapshot().unwrap());
    store.stop_as_diverged(72);
    assert!(matches!(store.apply(&[membership(LAST + 1)]), Err(StorageError::Stopped { .. })));
    assert!(matches!(snapshot.read_chunk(0, 0, 1), Err(StorageError::Diverged { index: 72 })));
    drop((store, snapshot));
    assert!(Assessment::after_alarm(&datadir).unwrap().is_none());
    assert!(matches!(StateStore::open(&datadir), Err(StorageError::Diverged { index: 72 })));
}
