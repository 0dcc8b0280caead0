//! Headers of backups and manifests of snapshots: they round-trip, and no backup opens without its key.

use std::path::{Component, Path};
use std::sync::LazyLock;

use conclave_domain::types::time::Timestamp;
use conclave_storage::Manifest;
use conclave_storage::backup::{BackupHeader, BackupReader};
use conclave_storage::seal::{MasterKey, Secret};

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "backup",
    seeds,
    dictionary: include_str!("../../dictionaries/binary.json"),
    check,
    memory_bytes_max: 1 << 20,
};

const CHECKSUM_BYTES: usize = 4;

static MASTER_KEY: LazyLock<MasterKey> =
    LazyLock::new(|| MasterKey::from_secret(&Secret::new(vec![1; 32])).expect("a valid key"));

/// The seeds have no checksum, because [`check`] adds one.
fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = seeds::golden(include_str!("../../../../storage/tests/golden/manifest_v1.txt"));
    for master_key_source in [None, Some("{}".to_owned())] {
        let header = BackupHeader {
            cluster: [7; 16],
            made_at: Timestamp(1_700_000_000_000),
            node: "n1".to_owned(),
            sealed_key: vec![1; 80],
            master_key_source,
        };
        seeds.push(header.encode());
    }
    for seed in &mut seeds {
        seed.truncate(seed.len() - CHECKSUM_BYTES);
    }
    seeds
}

/// Reads the input with and without a correct checksum, which a random change would never have.
fn check(input: &[u8]) -> bool {
    let with_checksum = [input, &crc32c::crc32c(input).to_be_bytes()].concat();
    check_header(input) | check_header(&with_checksum) | check_manifest(&with_checksum)
}

fn check_header(file: &[u8]) -> bool {
    let mut rest = file;
    let Ok(header) = BackupHeader::read(&mut rest) else { return false };
    // The chunks authenticate the encoded header, so it must be the one in the file.
    assert_eq!(header.encode(), file[..file.len() - rest.len()]);
    assert!(BackupReader::open(file, &MASTER_KEY).is_err(), "a forged backup opens");
    true
}

fn check_manifest(bytes: &[u8]) -> bool {
    let Ok(manifest) = Manifest::decode(bytes) else { return false };
    assert_eq!(manifest.encode(), bytes);
    let total = manifest.total_bytes();
    for file in &manifest.files {
        assert!(file.len <= total);
        let components: Vec<_> = Path::new(&file.name).components().collect();
        assert!(
            matches!(components[..], [Component::Normal(_)]),
            "{:?} leaves its directory",
            file.name
        );
    }
    true
}
