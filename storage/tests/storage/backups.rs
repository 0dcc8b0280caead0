//! Tests of backups: a backup restores the same state, and any change of the file is detected.

use std::sync::OnceLock;

use conclave_domain::types::time::Timestamp;
use conclave_storage::StateStore;
use conclave_storage::backup::{
    BackupError, BackupHeader, BackupKeys, BackupOrigin, BackupReader, BackupSource, BackupWriter,
};
use conclave_storage::disk::sim::SimDisk;
use conclave_storage::seal::{MasterKey, RootKey, Secret};
use conclave_storage::state::StateHash;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::fixtures::{create_account_and_variable, issue_token, real_datadir, simulated_datadir};

/// Bytes of one sealed chunk.
const CHUNK: usize = (64 << 10) + 16;

pub(crate) fn master(byte: u8) -> MasterKey {
    MasterKey::from_secret(&Secret::new(vec![byte; 32])).unwrap()
}

fn origin() -> BackupOrigin {
    BackupOrigin {
        cluster: [7; 16],
        made_at: Timestamp(1_700_000_000_000),
        node: "n1".to_owned(),
        node_id: 1,
        program_version: "0.1.0".to_owned(),
        master_key_source: Some("by key".to_owned()),
    }
}

pub(crate) struct TestBackup {
    pub(crate) bytes: Vec<u8>,
    header: usize,
    hash: StateHash,
}

pub(crate) fn make_backup(store: &StateStore) -> TestBackup {
    make_backup_as(store, origin())
}

fn make_backup_as(store: &StateStore, origin: BackupOrigin) -> TestBackup {
    let hold = store.hold_audit_records();
    let source = BackupSource::new(store.build_snapshot().unwrap(), hold).unwrap();
    let root = RootKey::from_secret(&Secret::new(vec![9; 32])).unwrap();
    let mut writer =
        BackupWriter::new(origin, source, &BackupKeys::generate(&root).unwrap(), &master(1))
            .unwrap();
    let promised = writer.total_bytes();
    let mut bytes = writer.next_block().unwrap().unwrap();
    let header = bytes.len();
    while let Some(block) = writer.next_block().unwrap() {
        bytes.extend_from_slice(&block);
    }
    assert_eq!(bytes.len() as u64, promised);
    TestBackup { bytes, header, hash: store.state_hash().unwrap() }
}

/// A backup of several chunks.
fn shared_backup() -> &'static TestBackup {
    static MADE: OnceLock<TestBackup> = OnceLock::new();
    MADE.get_or_init(|| {
        let store = StateStore::open(&simulated_datadir(&SimDisk::new(1)).0).unwrap();
        create_account_and_variable(&store);
        store.apply(&(5..3000).map(issue_token).collect::<Vec<_>>()).unwrap();
        let backup = make_backup(&store);
        assert!(backup.bytes.len() > backup.header + 3 * CHUNK, "{}", backup.bytes.len());
        backup
    })
}

fn verify(bytes: &[u8]) -> Result<u64, BackupError> {
    BackupReader::open(bytes, &master(1))?.verify(|_| {})
}

#[test]
fn restored_backup_has_same_state_hash() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = StateStore::open(&real_datadir(one.path())).unwrap();
    create_account_and_variable(&store);
    store.apply(&(5..500).map(issue_token).collect::<Vec<_>>()).unwrap();
    let backup = make_backup(&store);
    let size = backup.bytes.len() as u64;
    let mut read = 0;
    let mut reader = BackupReader::open(backup.bytes.as_slice(), &master(1)).unwrap();
    assert_eq!(reader.verify(|bytes| read += bytes as u64).unwrap(), size);

    let mut reader = BackupReader::open(backup.bytes.as_slice(), &master(1)).unwrap();
    assert_eq!((reader.header().cluster, reader.header().node.as_str()), ([7; 16], "n1"));
    let contents = reader.contents();
    assert_eq!((contents.node_id, contents.manifest.mark.index), (1, 499));
    assert_eq!(read, contents.manifest.total_bytes());
    assert!(contents.root_key.to_secret().matches(&[9; 32]));
    let other = StateStore::open(&real_datadir(two.path())).unwrap();
    reader.install(&other, |_| {}).unwrap();
    assert_eq!(other.state_hash().unwrap(), backup.hash);
    drop(other);
    let again = StateStore::open(&real_datadir(two.path())).unwrap();
    assert_eq!(again.state_hash().unwrap(), backup.hash);
}

#[test]
fn backup_reveals_no_plaintext() {
    let TestBackup { bytes, .. } = shared_backup();
    let plain: [&[u8]; 5] = [b"sealed 4", b"acme", b"node-77", &[9; 32], &[1; 32]];
    for canary in plain {
        assert!(!bytes.windows(canary.len()).any(|window| window == canary));
    }
    // Two backups of one state have no chunk in common.
    let store = StateStore::open(&simulated_datadir(&SimDisk::new(2)).0).unwrap();
    create_account_and_variable(&store);
    let (one, two) = (make_backup(&store), make_backup(&store));
    assert_eq!(one.hash, two.hash);
    assert!(one.bytes[one.header..] != two.bytes[two.header..]);
}

#[test]
fn backup_with_wrong_master_key_is_refused() {
    let refused = BackupReader::open(shared_backup().bytes.as_slice(), &master(2)).err().unwrap();
    assert!(matches!(refused, BackupError::WrongMasterKey { .. }));
    let text = refused.to_string();
    assert!(text.contains("use the master key that n1 had"), "{text}");
    assert!(text.contains(&master(1).id()) && text.contains(&master(2).id()), "{text}");
}

#[test]
fn moved_missing_repeated_or_truncated_chunks_are_detected() {
    let TestBackup { bytes, header, .. } = shared_backup();
    let chunk = |number: usize| header + number * CHUNK..header + (number + 1) * CHUNK;
    let damaged = |bytes: &[u8], reason: &str| {
        let text = verify(bytes).unwrap_err().to_string();
        assert!(text.contains(reason) && text.contains("the backup is damaged"), "{text}");
    };
    let mut swapped = bytes.clone();
    swapped[chunk(1)].copy_from_slice(&bytes[chunk(2)]);
    swapped[chunk(2)].copy_from_slice(&bytes[chunk(1)]);
    damaged(&swapped, "chunk 1 was changed");
    let mut shorter = bytes.clone();
    shorter.drain(chunk(1));
    damaged(&shorter, "chunk 1 was changed");
    let mut longer = bytes.clone();
    longer.splice(chunk(1).start..chunk(1).start, bytes[chunk(0)].iter().copied());
    damaged(&longer, "chunk 1 was changed");
    damaged(&bytes[..chunk(2).start], "it is truncated");
    damaged(&bytes[..chunk(0).start], "it is truncated");
    damaged(&bytes[..header - 1], "it is truncated");
    damaged(&bytes[..chunk(2).start + 100], "chunk 2 was changed, truncated");
    damaged(&[&bytes[..], &[0]].concat(), "was changed");
    let rest = (bytes.len() - header) / CHUNK;
    let whole = [&bytes[..], &bytes[chunk(0)]].concat();
    damaged(&whole, &format!("chunk {rest} was changed"));
    // The header of another backup, or another node's name in this one's.
    let store = StateStore::open(&simulated_datadir(&SimDisk::new(3)).0).unwrap();
    create_account_and_variable(&store);
    let other = make_backup(&store);
    damaged(&[&other.bytes[..other.header], &bytes[*header..]].concat(), "chunk 0 was changed");
    let mut read = BackupHeader::read(&mut bytes.as_slice()).unwrap();
    read.node = "n2".to_owned();
    damaged(&[&read.encode()[..], &bytes[*header..]].concat(), "chunk 0 was changed");
}

#[test]
fn version_1_backup_can_still_be_read() {
    let store = StateStore::open(&simulated_datadir(&SimDisk::new(5)).0).unwrap();
    create_account_and_variable(&store);
    let backup = make_backup_as(&store, BackupOrigin { master_key_source: None, ..origin() });
    assert_eq!(backup.bytes[4], 1);
    verify(&backup.bytes).unwrap();
    let reader = BackupReader::open(backup.bytes.as_slice(), &master(1)).unwrap();
    assert_eq!(reader.header().master_key_source, None);
}

#[test]
fn other_files_and_newer_backups_are_refused() {
    for noise in [&b""[..], b"CVB", b"not a backup at all", b"CVBK\0\0\0\0\x01x"] {
        assert!(matches!(verify(noise), Err(BackupError::NotABackup)), "{noise:?}");
    }
    let newer = verify(b"CVBK\x05\0\0\0\x01xxxxx").unwrap_err().to_string();
    assert!(newer.contains("format 5, but this binary supports only formats up to 2"), "{newer}");
    assert!(matches!(verify(b"CVBK\x01\xff\xff\xff\xff"), Err(BackupError::Damaged(_))));
}

#[test]
fn damaged_backup_is_not_installed() {
    let mut bytes = shared_backup().bytes.clone();
    let end = bytes.len() - 1;
    bytes[end] ^= 1;
    let store = StateStore::open(&simulated_datadir(&SimDisk::new(4)).0).unwrap();
    let mut reader = BackupReader::open(bytes.as_slice(), &master(1)).unwrap();
    assert!(matches!(reader.install(&store, |_| {}), Err(BackupError::Damaged(_))));
    assert_eq!(store.applied(), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn flipped_bit_or_truncation_of_backup_is_detected(at in any::<prop::sample::Index>(), bit in 0_u8..8) {
        let mut bytes = shared_backup().bytes.clone();
        let at = at.index(bytes.len());
        prop_assert!(verify(&bytes[..at]).is_err());
        bytes[at] ^= 1 << bit;
        prop_assert!(verify(&bytes).is_err());
    }

    #[test]
    fn random_bytes_do_not_panic_the_backup_reader(noise in vec(any::<u8>(), 0..400), keep in 0_usize..300) {
        let start = &shared_backup().bytes[..keep];
        prop_assert!(verify(&[start, &noise[..]].concat()).is_err());
        prop_assert!(verify(&noise).is_err());
    }
}
