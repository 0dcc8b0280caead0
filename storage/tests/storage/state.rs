//! Tests of the state store.

use conclave_domain::model::effect::Row;
use conclave_domain::model::feature_level;
use conclave_domain::model::outcome::{self, Outcome};
use conclave_domain::model::records::{RequestId, Sealed, Version};
use conclave_domain::model::retention_time::Cutoff;
use conclave_domain::types::time::Timestamp;
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::{Batch, Durability, Profile};
use conclave_storage::{CommittedEntry, Datadir, EntryKind, StateStore, StorageError, keys};

use crate::fixtures::{
    append_audit, create_account_and_variable, forget_history, issue_token, issue_token_with_audit,
    membership, only_member, raise_level, real_datadir, set_secret, simulated_datadir, variable,
};

#[test]
fn view_reads_state_and_secret_values() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    let replies = store.apply(&[set_secret(5)]).unwrap();
    let reply = outcome::codec::decode(&replies[0]).unwrap();
    assert_eq!(reply, Ok(Outcome::SecretSet { version: Version(2), added: true }));
    store.read(|view| {
        assert_eq!(view.applied.0, 5);
        let value = |version| view.secret_value(&variable(), Version(version)).unwrap();
        assert_eq!(value(1), Some(Sealed(b"sealed 4".to_vec())));
        assert_eq!(value(2), Some(Sealed(b"sealed 5".to_vec())));
        assert_eq!(value(3), None);
    });
}

#[test]
fn try_apply_refuses_what_could_take_long_and_changes_nothing_then() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    assert!(store.try_apply(&[set_secret(5), forget_history(6, 2)]).is_none());
    assert_eq!(store.applied_index(), 4);
    assert_eq!(store.try_apply(&[set_secret(5)]).unwrap().unwrap().len(), 1);
    assert_eq!(store.applied_index(), 5);
}

#[test]
fn version_whose_write_failed_is_never_visible() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    disk.fail_write(1);
    store.apply(&[set_secret(5)]).unwrap_err();
    store.read(|view| {
        let newest = view.state.secret(&variable()).unwrap().versions.keys().copied().max();
        assert_eq!(newest, Some(Version(1)));
        assert!(view.secret_value(&variable(), Version(1)).unwrap().is_some());
    });
}

#[test]
fn view_delays_no_write_and_keeps_values_that_are_evicted_meanwhile() {
    let folder = tempfile::tempdir().unwrap();
    for datadir in [simulated_datadir(&SimDisk::new(1)).0, real_datadir(folder.path())] {
        let store = StateStore::open(&datadir).unwrap();
        create_account_and_variable(&store);
        store.read(|view| {
            let first = view.secret_value(&variable(), Version(1)).unwrap().unwrap();
            for index in 5..30 {
                store.apply(&[set_secret(index)]).unwrap();
            }
            assert_eq!(store.read(|new| new.secret_value(&variable(), Version(1))).unwrap(), None);
            assert_eq!(view.applied.0, 4);
            assert_eq!(view.state.secret(&variable()).unwrap().versions.keys().count(), 1);
            assert_eq!(view.secret_value(&variable(), Version(1)).unwrap(), Some(first));
        });
    }
}

#[test]
fn only_the_last_20_secret_versions_have_a_value() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    store.apply(&(5..49).map(set_secret).collect::<Vec<_>>()).unwrap();
    store.read(|view| {
        for version in 1..=46 {
            let value = view.secret_value(&variable(), Version(version)).unwrap();
            let expected = Sealed(format!("sealed {}", version + 3).into_bytes());
            assert_eq!(value, (26..=45).contains(&version).then_some(expected), "{version}");
        }
    });
}

/// Converts rows of secrets back to version 1: as many records and values as given, the ones that are
/// migrated last.
fn downgrade_secret_rows(datadir: &Datadir, records: usize, values: usize) {
    let folder = datadir.state_dir().join(format!("{:020}", 1));
    let engine = datadir.disk().open_engine(&folder, Profile::State).unwrap();
    let (from, to) = keys::Table::Secret.bounds();
    let mut batch = Batch::new();
    let mut left = [records, values];
    engine
        .scan(&from, &to, &mut |key, value| {
            let left = &mut left[usize::from(key[key.len() - 1])];
            if *left == 0 {
                return Ok(std::ops::ControlFlow::Continue(()));
            }
            *left -= 1;
            let id = &key[1..key.len() - 2];
            let row = keys::decode_row(key, value)?;
            let (table, number, body) = if let Row::SecretVersion(_, number, _) = row {
                // Version 2 begins with the number, which is small here: one byte.
                (0x17, number, &value[2..])
            } else if let Row::SecretValue(_, number, _) = row {
                (0x18, number, &value[5..])
            } else {
                panic!("{row:?} among secrets");
            };
            batch.delete(key);
            let key = [&[table], id, &number.0.to_be_bytes()].concat();
            batch.put(&key, &[&[1], body].concat());
            Ok(std::ops::ControlFlow::Continue(()))
        })
        .unwrap();
    engine.write(&batch, Durability::Synced).unwrap();
}

#[test]
fn version_1_secret_rows_are_migrated_at_open() {
    for (records, values) in [(20, 20), (7, 20), (0, 20), (0, 1)] {
        let folder = tempfile::tempdir().unwrap();
        let before = {
            let store = StateStore::open(&real_datadir(folder.path())).unwrap();
            create_account_and_variable(&store);
            store.apply(&(5..49).map(set_secret).collect::<Vec<_>>()).unwrap();
            (store.read(|view| view.state.rows()), store.state_hash().unwrap())
        };
        downgrade_secret_rows(&real_datadir(folder.path()), records, values);
        let store = StateStore::open(&real_datadir(folder.path())).unwrap();
        assert!(before.0 == store.read(|view| view.state.rows()), "memory differs");
        assert_eq!(before.1, store.state_hash().unwrap());
        let value = store.read(|view| view.secret_value(&variable(), Version(45)).unwrap());
        assert_eq!(value, Some(Sealed(b"sealed 48".to_vec())));
        store.apply(&[set_secret(49)]).unwrap();
        let value = store.read(|view| view.secret_value(&variable(), Version(26)).unwrap());
        assert_eq!(value, None);
    }
}

#[test]
fn reopened_state_is_unchanged() {
    let folder = tempfile::tempdir().unwrap();
    let before = {
        let store = StateStore::open(&real_datadir(folder.path())).unwrap();
        create_account_and_variable(&store);
        store.apply(&(5..100).map(set_secret).collect::<Vec<_>>()).unwrap();
        let rows = store.read(|view| view.state.rows());
        (rows, store.state_hash().unwrap(), store.applied())
    };
    let store = StateStore::open(&real_datadir(folder.path())).unwrap();
    let after =
        (store.read(|view| view.state.rows()), store.state_hash().unwrap(), store.applied());
    assert_eq!(before.1, after.1);
    assert_eq!(before.2, after.2);
    assert!(before.0 == after.0, "memory differs after reopening");
    assert_eq!(&after.2.unwrap().membership[..], b"members at 0");
}

#[test]
fn history_records_role_time_address_and_events() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    store.apply(&[issue_token(5), membership(6), set_secret(7)]).unwrap();
    let history = store.history(0, 100).unwrap();
    let indexes: Vec<u64> = history.iter().map(|entry| entry.index).collect();
    assert_eq!(indexes, [1, 2, 3, 4, 5, 7]);
    let set = &history[5];
    assert_eq!(set.role.as_ref().unwrap().to_string(), "acme:user:admin");
    assert_eq!(set.client_ip, "192.0.2.7");
    assert_eq!(set.at.0, 1_700_000_000_007);
    assert_eq!(set.events.len(), 1);
    assert_eq!(history[4].role, None);
    assert_eq!(store.history(4, 1).unwrap()[0].index, 4);
    assert_eq!(history[5].request_id, RequestId([0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0]));
}

#[test]
fn audit_records_of_a_job_are_in_the_chain_but_not_in_its_history() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    store.apply(&[only_member(5), issue_token_with_audit(6)]).unwrap();
    let history = store.history(6, 1).unwrap();
    assert_eq!(history[0].events.len(), 1, "{:?}", history[0].events);
    assert_eq!(store.audit_records(1, 10, 1000).unwrap().len(), 1);
}

#[test]
fn forgetting_history_gives_same_hash_on_all_nodes() {
    let stores =
        [1, 2].map(|seed| StateStore::open(&simulated_datadir(&SimDisk::new(seed)).0).unwrap());
    for store in &stores {
        create_account_and_variable(store);
        store.apply(&(5..20).map(set_secret).collect::<Vec<_>>()).unwrap();
    }
    let [store, other] = &stores;
    // Entries are a millisecond apart.
    let at = |index: i64| Timestamp(1_700_000_000_000 + index);
    let to_keep = |at, keep| {
        store
            .oldest_history_to_keep(Cutoff::new(None, at, at, std::time::Duration::ZERO), keep)
            .unwrap()
    };
    assert_eq!(to_keep(at(0), 100), None);
    assert_eq!(to_keep(at(8), 100), Some(8));
    assert_eq!(to_keep(at(8), 5), Some(15));
    assert_eq!(to_keep(at(0), 5), Some(15));
    assert_eq!(to_keep(at(99), 100), Some(20), "all of it is old");
    let before = store.state_hash().unwrap();
    for store in &stores {
        let reply = &store.apply(&[forget_history(20, 15)]).unwrap()[0];
        assert_eq!(outcome::codec::decode(reply).unwrap(), Ok(Outcome::Done));
        let left: Vec<u64> = store.history(0, 100).unwrap().iter().map(|one| one.index).collect();
        assert_eq!(left, (15..20).collect::<Vec<_>>());
    }
    assert_ne!(before.hash, store.state_hash().unwrap().hash);
    assert_eq!(store.state_hash().unwrap(), other.state_hash().unwrap());
    let reply = &store.apply(&[forget_history(21, 22)]).unwrap()[0];
    assert!(outcome::codec::decode(reply).unwrap().is_err(), "it is yet to come");
}

#[test]
fn out_of_order_apply_stops_the_state_store() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    create_account_and_variable(&store);
    assert!(matches!(store.apply(&[set_secret(4)]), Err(StorageError::InvalidOperation(_))));
    assert!(matches!(store.apply(&[set_secret(5)]), Err(StorageError::Stopped { .. })));
}

#[test]
fn state_hash_covers_secret_values() {
    let hash = |bug: bool| {
        let disk = SimDisk::new(1);
        let (datadir, points) = simulated_datadir(&disk);
        if bug {
            points.arm("bug=state_hash_skips_table").unwrap();
        }
        let store = StateStore::open(&datadir).unwrap();
        create_account_and_variable(&store);
        store.state_hash().unwrap()
    };
    assert_ne!(hash(false), hash(true));
}

/// Converts the audit chain back to rows of version 1: one for each record.
fn downgrade_audit_rows(datadir: &Datadir) {
    let folder = datadir.state_dir().join(format!("{:020}", 1));
    let engine = datadir.disk().open_engine(&folder, Profile::State).unwrap();
    let (from, to) = keys::Table::AuditBlock.bounds();
    let mut batch = Batch::new();
    engine
        .scan(&from, &to, &mut |key, value| {
            let Row::AuditBlock(last, block) = keys::decode_row(key, value)? else {
                panic!("another row among audit records");
            };
            batch.delete(key);
            for (number, record) in block.records(last) {
                // All numbers and lengths are small here: one byte each.
                let byte = |number: u64| u8::try_from(number).unwrap();
                let mut body = vec![1, byte(record.node), byte(record.sequence)];
                body.extend_from_slice(&record.hash.0);
                body.push(byte(record.text.len() as u64));
                body.extend_from_slice(record.text.as_bytes());
                batch.put(&[&[0x21], &number.to_be_bytes()[..]].concat(), &body);
            }
            Ok(std::ops::ControlFlow::Continue(()))
        })
        .unwrap();
    engine.write(&batch, Durability::Synced).unwrap();
}

#[test]
fn state_hash_ignores_grouping_of_audit_records() {
    let folder = tempfile::tempdir().unwrap();
    let look = |store: &StateStore| {
        (store.audit_records(0, 9, 1 << 20).unwrap(), store.state_hash().unwrap())
    };
    let before = {
        let store = StateStore::open(&real_datadir(folder.path())).unwrap();
        create_account_and_variable(&store);
        let short = store.apply(&[only_member(5)]).map(|_| store.state_hash().unwrap()).unwrap();
        store.apply(&[append_audit(6, &["one", "two", "three"])]).unwrap();
        assert_ne!(short.hash, store.state_hash().unwrap().hash);
        look(&store)
    };
    assert_eq!(before.0.len(), 3);
    downgrade_audit_rows(&real_datadir(folder.path()));
    assert!(before == look(&StateStore::open(&real_datadir(folder.path())).unwrap()));
}

/// An entry whose command no program can read.
fn unreadable_entry(index: u64) -> CommittedEntry {
    CommittedEntry { kind: EntryKind::Command(vec![250, 1, 2].into()), ..issue_token(index) }
}

#[test]
fn unreadable_command_is_rejected_below_level_commands_read_first() {
    let level = feature_level::LEADER_VALIDATES_COMMANDS - 1;
    let entries = [raise_level(0, level), unreadable_entry(1), issue_token(2)];
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    let replies = store.apply(&entries).unwrap();
    let refusal = outcome::codec::decode(&replies[1]).unwrap().unwrap_err().to_string();
    assert!(refusal.starts_with("log entry 1 cannot be read and was skipped"), "{refusal}");
    assert!(outcome::codec::decode(&replies[2]).unwrap().is_ok());
    // Others that meet it, at once or one by one, hold the same.
    let other = StateStore::open(&simulated_datadir(&SimDisk::new(2)).0).unwrap();
    for entry in entries {
        other.apply(&[entry]).unwrap();
    }
    assert_eq!(store.state_hash().unwrap(), other.state_hash().unwrap());
}

#[test]
fn unreadable_command_stops_node_at_level_commands_read_first() {
    let disk = SimDisk::new(1);
    let store = StateStore::open(&simulated_datadir(&disk).0).unwrap();
    store
        .apply(&[raise_level(0, feature_level::LEADER_VALIDATES_COMMANDS), issue_token(1)])
        .unwrap();
    let fault = store.apply(&[unreadable_entry(2)]).unwrap_err();
    assert!(matches!(fault, StorageError::UnreadableCommand { index: 2, .. }), "{fault}");
    assert!(fault.to_string().contains("the same version of conclave as the leader"), "{fault}");
}
