//! Tests that the faster ways to load rows give the same state as single rows, and refuse the same damage.

use std::path::Path;

use conclave_domain::model::effect::{Effect, Row};
use conclave_domain::model::records::{
    Fingerprint, Permission, PermissionKey, Resource, Sealed, SecretVersion, Version,
};
use conclave_domain::types::id::{IDENTIFIER_BYTES_MAX, Id};
use conclave_domain::types::time::Timestamp;
use proptest::collection::btree_map;
use proptest::prelude::*;

use super::*;
use crate::disk::Disk;
use crate::disk::sim::SimDisk;
use crate::engine::Profile;

/// Neighbors that differ in one part, or begin with each other.
const IDS: [&str; 9] = [
    "a:folder:x",
    "a:host:x",
    "a:host_factory:x",
    "a:variable:x",
    "a:variable:x/y",
    "a:variable:x:y",
    "a:variable:é",
    "aa:variable:x",
    "b:variable:x",
];

fn id(number: usize) -> Id {
    IDS[number].parse().unwrap()
}

/// One of the eight rows of a resource, with one of four values.
fn row(resource: Id, place: usize, value: u8) -> Row {
    let policy = (value > 1).then(|| id(1));
    let created_at = Timestamp((value % 2).into());
    let fingerprint = Fingerprint([value; 16]);
    let record = SecretVersion { fingerprint, expires_at: None, created_at };
    match place {
        0 => Row::Resource(resource, Resource { owner: id(2), created_at, policy }),
        1 => Row::SecretVersion(resource, Version(19), record),
        2 => Row::SecretVersion(resource, Version(21), record),
        3 => Row::SecretValue(resource, Version(19), Sealed(vec![value])),
        _ => {
            let privilege = ["read", "execute"][place % 2].into();
            let key = PermissionKey { resource, role: id(place / 2 - 1), privilege };
            Row::Permission(key, Permission { policy })
        }
    }
}

fn load(rows: &[Row], mut batch: Batch) -> Result<State, StorageError> {
    let (disk, folder) = (SimDisk::new(0), Path::new("/state"));
    disk.create_dir(folder)?;
    let engine = disk.open_engine(folder, Profile::State)?;
    rows.iter().try_for_each(|row| keys::put_row(&mut batch, row))?;
    engine.write(&batch, Durability::Buffered)?;
    load_state(&*engine).map(|(state, ..)| state)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn loaded_state_behaves_like_one_of_single_rows(
        rows in btree_map((0..IDS.len(), 0..8_usize), 0..4_u8, 0..60),
    ) {
        let rows: Vec<_> = rows.into_iter().map(|((at, place), value)| row(id(at), place, value)).collect();
        let mut loaded = load(&rows, Batch::new()).unwrap();
        let mut expected = State::from_rows(rows.clone());
        for row in &rows {
            prop_assert_eq!(loaded.rows(), expected.rows());
            prop_assert!(loaded.resources(None, None).eq(expected.resources(None, None)));
            prop_assert_eq!(loaded.declared_by(&id(1)), expected.declared_by(&id(1)));
            prop_assert_eq!(loaded.permissions_of_role(&id(2)), expected.permissions_of_role(&id(2)));
            loaded.apply(&Effect::Delete(row.key()));
            expected.apply(&Effect::Delete(row.key()));
        }
    }
}

#[test]
fn damaged_key_is_refused_even_if_the_rest_equals_the_row_before() {
    let too_long = [b'z'; IDENTIFIER_BYTES_MAX];
    for place in [0, 1, 4] {
        let (sound, mut key, mut value) = (row(id(3), place, 0), Vec::new(), Vec::new());
        keys::put_key(&mut key, &sound.key());
        keys::put_row_value(&mut value, &sound).unwrap();
        let (start, rest) = key.split_at(1 + IDS[3].len());
        for damage in [&b"\xff"[..], b"\0z", &too_long] {
            let mut batch = Batch::new();
            batch.put(&[start, damage, rest].concat(), &value);
            let result = load(std::slice::from_ref(&sound), batch).map(drop);
            assert!(matches!(result, Err(StorageError::Corrupt { .. })), "{place}: {result:?}");
        }
    }
}

/// Each table has more chunks than can wait, and each omits different resources.
fn many_rows() -> Vec<Row> {
    let count = 2 * scan::CHUNKS_WAITING * scan::CHUNK_BYTES / 4000;
    let rows = (0..count).flat_map(|number| {
        let resource: Id = format!("a:variable:{number:04000}").parse().unwrap();
        let places = [0, 1, 3, 4, 5].into_iter().filter(move |place| number % 7 != *place);
        places.map(move |place| row(resource.clone(), place, 2))
    });
    rows.collect()
}

#[test]
fn tables_of_many_chunks_are_loaded_completely() {
    let rows = many_rows();
    let (loaded, expected) = (load(&rows, Batch::new()).unwrap(), State::from_rows(rows));
    assert!(loaded.rows() == expected.rows());
    assert!(loaded.resources(None, None).eq(expected.resources(None, None)));
}

#[test]
fn damaged_row_in_any_table_stops_the_scans_of_the_others() {
    let rows = many_rows();
    for table in [Table::Role, Table::Permission, Table::Secret] {
        let mut batch = Batch::new();
        batch.put(&[table as u8, 0], &[0]);
        let result = load(&rows, batch).map(drop);
        assert!(matches!(result, Err(StorageError::Corrupt { .. })), "{table:?}: {result:?}");
    }
}

#[test]
fn failed_scan_is_not_taken_for_the_end_of_a_table() {
    let (disk, folder) = (SimDisk::new(0), Path::new("/state"));
    disk.create_dir(folder).unwrap();
    let engine = disk.open_engine(folder, Profile::State).unwrap();
    assert!(build_state(&*engine).is_ok());
    disk.kill();
    assert!(matches!(build_state(&*engine), Err(StorageError::Stopped { .. })));
}
