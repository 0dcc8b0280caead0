//! Tests of the compaction and the index of the audit chain.

use std::fmt::Write;
use std::ops::ControlFlow;

use conclave_domain::model::audit::{
    AuditCheckpoint, AuditHead, AuditRecord, AuditTexts, ChainVerifier, is_gap,
};
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::effect::Row;
use conclave_domain::model::{feature_level, outcome};
use conclave_domain::types::digest::hex;
use conclave_domain::types::time::Timestamp;
use conclave_storage::audit::IdField::{Actor as ByActor, Subject};
use conclave_storage::audit::{AuditQuery, Order};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::engine::{Batch, Durability, Engine, Profile};
use conclave_storage::keys::{self, Table};
use conclave_storage::{Datadir, StateStore, StorageError};
use serde_json::json;

use crate::fixtures::{command_entry, membership, only_member, real_datadir, simulated_datadir};
use crate::golden::assert_golden;

fn time(n: u64) -> String {
    format!("2026-01-01T00:00:{:02}.{:03}Z", n / 1000, n % 1000)
}

pub(crate) fn text(n: u64) -> String {
    // Some records arrive much later than they were written.
    let at = time(if n == 16_000 { 7 } else { n });
    let (user, resource) =
        (format!("acme:host:web-{}", n % 97), format!("acme:variable:é\"db:{}", n % 101));
    json!({"at": at, "user": user, "subject": {"version": "1", "resource": resource}}).to_string()
}

pub(crate) fn apply(store: &StateStore, command: Command) {
    let replies =
        store.apply(&[command_entry(store.applied_index() + 1, Actor::Node, command)]).unwrap();
    outcome::codec::decode(&replies[0]).unwrap().unwrap();
}

pub(crate) fn append(store: &StateStore, count: u64, lost: u64, text: impl Fn(u64) -> String) {
    let first = store.read(|view| view.state.last_audit_sequence(1)) + 1 + lost;
    let texts = AuditTexts::compressed(&(first..first + count).map(text).collect::<Vec<_>>());
    apply(store, Command::ChainAudit { node: 1, first, lost, texts });
}

pub(crate) fn empty_store(datadir: &Datadir) -> StateStore {
    store_at_level(datadir, feature_level::NEWEST)
}

fn store_at_level(datadir: &Datadir, level: u32) -> StateStore {
    let store = StateStore::open(datadir).unwrap();
    store.apply(&[membership(0), only_member(1)]).unwrap();
    apply(&store, Command::RaiseLevel { level });
    store
}

pub(crate) fn checkpoint(head: AuditHead) -> AuditCheckpoint {
    let (number, hash) = (head.last, head.hash);
    AuditCheckpoint { number, hash, at: Timestamp(0), key: [0; 32], signature: [0; 64] }
}

/// Enough for two segments and a tail, with checkpoints and one gap.
fn fill(store: &StateStore) {
    for round in 0..20 {
        append(store, 1, if round == 3 { 5 } else { 0 }, text);
        append(store, 998, 0, text);
        let head = store.read(|view| view.state.audit_head());
        apply(store, Command::CheckpointAudit { checkpoint: checkpoint(head) });
    }
}

fn filled_store(datadir: &Datadir) -> StateStore {
    let store = empty_store(datadir);
    fill(&store);
    store
}

pub(crate) fn new_datadir() -> Datadir {
    simulated_datadir(&SimDisk::new(1)).0
}

pub(crate) fn compact(store: &StateStore) -> usize {
    (0..100).take_while(|_| store.compact_audit_chain().unwrap()).count()
}

pub(crate) fn all_records(store: &StateStore) -> Vec<(u64, AuditRecord)> {
    store.audit_records(0, usize::MAX, usize::MAX).unwrap()
}

/// Closes the store, passes its database to `edit`, and opens it again.
fn reopen(
    store: StateStore,
    datadir: &Datadir,
    edit: impl FnOnce(&dyn Engine, &mut Batch),
) -> StateStore {
    store.sync().unwrap();
    drop(store);
    let engine = datadir
        .disk()
        .open_engine(&datadir.state_dir().join(format!("{:020}", 1)), Profile::State)
        .unwrap();
    let mut batch = Batch::new();
    edit(&*engine, &mut batch);
    engine.write(&batch, Durability::Synced).unwrap();
    drop(engine);
    StateStore::open(datadir).unwrap()
}

fn rows(engine: &dyn Engine, table: Table) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (mut rows, (from, to)) = (Vec::new(), table.bounds());
    let mut keep = |key: &[u8], value: &[u8]| {
        rows.push((key.to_vec(), value.to_vec()));
        Ok(ControlFlow::Continue(()))
    };
    engine.scan(&from, &to, &mut keep).unwrap();
    rows
}

/// Pages through a search, as a client does.
pub(crate) fn search(
    store: &StateStore,
    query: &AuditQuery<'_>,
    order: Order,
) -> Result<Vec<(u64, AuditRecord)>, StorageError> {
    let (mut found, mut remaining) = (Vec::new(), 0..u64::MAX);
    while !remaining.is_empty() {
        let visit = |number, record| {
            found.push((number, record));
            if found.len() % 150 == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        remaining =
            store.read(|view| view.audit_chain().search(query, remaining, order, visit))?.remaining;
    }
    Ok(found)
}

#[test]
fn compaction_changes_neither_the_records_nor_the_state_hash() {
    let folder = tempfile::tempdir().unwrap();
    let datadir = real_datadir(folder.path());
    let store = filled_store(&datadir);
    let (records, hash) = (all_records(&store), store.state_hash().unwrap());
    let earlier = store.current();
    assert_eq!(compact(&store), 4, "two segments are written and sealed");
    assert!(earlier.view().audit_chain().records(0, usize::MAX, usize::MAX).unwrap() == records);
    drop(earlier);
    store.release_audit_rows().unwrap();
    let store =
        reopen(store, &datadir, |engine, _| assert_eq!(rows(engine, Table::AuditBlock).len(), 7));
    assert!(all_records(&store) == records);
    assert_eq!(store.state_hash().unwrap(), hash);
    for window in records.windows(3).step_by(333).chain(records[17_995..18_005].windows(3)) {
        assert_eq!(store.audit_records(window[0].0, 3, usize::MAX).unwrap(), window);
    }
}

#[test]
fn compaction_waits_until_all_members_can_read_segments() {
    let store = store_at_level(&new_datadir(), feature_level::AUDIT_SEGMENTS - 1);
    fill(&store);
    assert_eq!(compact(&store), 0);
    apply(&store, Command::RaiseLevel { level: feature_level::AUDIT_SEGMENTS });
    assert_eq!(compact(&store), 2);
    apply(&store, Command::RaiseLevel { level: feature_level::SEALED_SEGMENTS });
    assert_eq!(compact(&store), 2, "they are sealed");
}

#[test]
fn compaction_runs_concurrently_with_itself_and_with_appends() {
    let [store, plain] = [(); 2].map(|()| filled_store(&new_datadir()));
    fill(&plain);
    std::thread::scope(|scope| {
        scope.spawn(|| compact(&store));
        scope.spawn(|| compact(&store));
        fill(&store);
    });
    assert!(all_records(&store) == all_records(&plain));
    assert_eq!(store.state_hash().unwrap(), plain.state_hash().unwrap());
}

#[test]
fn longest_and_shortest_records_survive_compaction() {
    let store = empty_store(&new_datadir());
    for _ in 0..10 {
        append(&store, 4, 0, |_| "ÿ".repeat(128 << 10));
        append(&store, 1024, 0, |_| String::new());
    }
    let records = all_records(&store);
    assert_eq!(compact(&store), 2);
    assert!(all_records(&store) == records);
}

#[test]
fn index_selects_the_matching_records_and_the_gaps() {
    let store = filled_store(&new_datadir());
    let records = all_records(&store);
    compact(&store);
    let tail = store.read(|view| view.audit_chain().tail()).unwrap();
    let (actor, subject, either) = (&[ByActor][..], &[Subject][..], &[ByActor, Subject][..]);
    for (ids, parts) in [
        (vec![], vec![]),
        (vec![(actor, "acme:host:web-5")], vec!["web-5\""]),
        (vec![(actor, "host:web-5")], vec!["web-5\""]),
        (vec![(actor, "host/web-5")], vec!["web-5\""]),
        (vec![(either, "web-5")], vec!["web-5\""]),
        (vec![(subject, "web-5")], vec!["nothing"]),
        (vec![(subject, "acme:variable:é\"db:9")], vec!["db:9\""]),
        (vec![(actor, "web-5"), (subject, "é\"db:9")], vec!["web-5\"", "db:9\""]),
    ] {
        let mut expected = records.clone();
        expected.retain(|(number, AuditRecord { text, .. })| {
            tail.contains(number) || is_gap(text) || parts.iter().all(|part| text.contains(part))
        });
        let query = AuditQuery { ids, ..AuditQuery::default() };
        for order in [Order::OldestFirst, Order::NewestFirst] {
            assert!(search(&store, &query, order).unwrap() == expected, "{query:?} {order:?}");
            expected.reverse();
        }
    }
}

#[test]
fn time_range_skips_segments_but_not_late_records() {
    let store = filled_store(&new_datadir());
    compact(&store);
    let visited_per_segment = |since, until| {
        let (since, until) = (time(since), time(until));
        let query = AuditQuery { since: Some(&since), until: Some(&until), ids: Vec::new() };
        let found = search(&store, &query, Order::OldestFirst).unwrap();
        [1..9001, 9001..18_001]
            .map(|segment| found.iter().filter(|(number, _)| segment.contains(number)).count())
    };
    assert_eq!(visited_per_segment(0, 1), [1, 0], "only the gap");
    assert_eq!(visited_per_segment(0, 7), [9000, 0]);
    assert_eq!(visited_per_segment(0, 8), [9000, 9000]);
    assert_eq!(visited_per_segment(10_000, 11_000), [0, 9000]);
    assert_eq!(visited_per_segment(19_000, 20_000), [0, 0]);
}

#[test]
fn expired_records_disappear_at_once_and_their_rows_with_the_next_step() {
    let datadir = new_datadir();
    let (store, plain) = (filled_store(&datadir), filled_store(&new_datadir()));
    for first in [500, 4500, 8500, 12_500, 16_500, 19_500] {
        let base = plain.audit_records(first - 1, 1, 0).unwrap()[0].1.hash;
        for store in [&store, &plain] {
            apply(store, Command::TrimAudit { first, base });
        }
        assert!(
            search(&store, &AuditQuery::default(), Order::OldestFirst).unwrap()
                == all_records(&plain)
        );
        // Nothing changes while the oldest segment still has a record.
        assert_eq!(compact(&store) > 0, ![4500, 8500, 16_500].contains(&first), "{first}");
        assert!(all_records(&store) == all_records(&plain));
        assert_eq!(store.state_hash().unwrap(), plain.state_hash().unwrap());
    }
    reopen(store, &datadir, |engine, _| {
        for table in [Table::AuditPage, Table::AuditSegment, Table::AuditIndex, Table::AuditSeal] {
            assert_eq!(rows(engine, table).len(), 0, "{table:?}");
        }
    });
}

#[test]
fn altered_record_still_fails_verification_after_compaction() {
    let datadir = new_datadir();
    let store = reopen(filled_store(&datadir), &datadir, |engine, batch| {
        let (key, value) = &rows(engine, Table::AuditBlock)[1];
        let Ok(Row::AuditBlock(last, mut block)) = keys::decode_row(key, value) else {
            panic!("no block")
        };
        let texts: Vec<_> =
            block.texts.iter().map(|text| text.replace(&time(77), &time(78))).collect();
        block.texts = AuditTexts::compressed(&texts);
        batch
            .put_with(
                |out| out.extend(key),
                |out| keys::put_row_value(out, &Row::AuditBlock(last, block)),
            )
            .unwrap();
    });
    assert_eq!(compact(&store), 4);
    let mut verifier = ChainVerifier::new(1, store.read(|view| view.state.audit_head().base));
    let result = all_records(&store)
        .iter()
        .try_for_each(|(number, record)| verifier.verify_next(*number, record, |_| true));
    assert_eq!(result.unwrap_err().number, 77);
}

#[test]
fn search_fails_if_rows_are_missing_or_truncated() {
    let query = AuditQuery { ids: vec![(&[ByActor], "web-5")], ..AuditQuery::default() };
    for table in [Table::AuditBlock, Table::AuditPage, Table::AuditSegment, Table::AuditIndex] {
        for is_missing in [true, false] {
            let datadir = new_datadir();
            let store = store_at_level(&datadir, feature_level::SEALED_SEGMENTS - 1);
            fill(&store);
            compact(&store);
            let store = reopen(store, &datadir, |engine, batch| {
                let rows = rows(engine, table);
                for (key, value) in &rows[..rows.len() / 2] {
                    if is_missing {
                        batch.delete(key);
                    } else {
                        batch.put(key, &value[..value.len() / 2]);
                    }
                }
            });
            for order in [Order::OldestFirst, Order::NewestFirst] {
                let result = search(&store, &query, order);
                assert!(matches!(result, Err(StorageError::Corrupt { .. })), "{table:?} {order:?}");
            }
        }
    }
}

/// If a new version of Zstandard changes the bytes of the page, test that the old page can still be read.
#[test]
fn segment_encoding_matches_its_golden_file() {
    let datadir = new_datadir();
    let store = store_at_level(&datadir, feature_level::SEALED_SEGMENTS - 1);
    append(&store, 2, 3, text);
    for _ in 0..8 {
        append(&store, 1024, 0, |_| format!(r#"{{"at":"{}","subject":{{}}{:900}}}"#, time(9), ""));
    }
    assert_eq!(compact(&store), 1);
    reopen(store, &datadir, |engine, _| {
        let mut text = String::new();
        let others = [Table::AuditSegment, Table::AuditIndex, Table::AuditProgress]
            .map(|table| rows(engine, table));
        for (key, value) in
            rows(engine, Table::AuditPage).into_iter().take(1).chain(others.concat())
        {
            writeln!(text, "{} {}", hex(&key), hex(&value)).unwrap();
        }
        assert_golden("audit_segment_v1.txt", &text);
    });
}
