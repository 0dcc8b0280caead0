//! Files of audit segments, whose pages members also send to each other: the records are consecutive.

use std::path::Path;

use conclave_storage::audit::parsers::read_segment_file;
use conclave_storage::disk::Disk as _;
use conclave_storage::disk::sim::SimDisk;

use crate::seeds;
use crate::target::Target;

pub(super) const TARGET: Target = Target {
    name: "audit_segment",
    seeds,
    dictionary: include_str!("../../dictionaries/binary.json"),
    check,
    // The declared length of the header is allocated before it is read, up to the size of the largest file.
    memory_bytes_max: 20 << 20,
};

fn seeds() -> Vec<Vec<u8>> {
    let golden = include_str!("../../../../storage/tests/golden/audit_segment_file_v1.txt");
    let (_name, file) = golden.split_once('\n').expect("a name, and then the content");
    seeds::golden(file)
}

/// Reads the input with and without correct checksums, which a random change would never have.
fn check(input: &[u8]) -> bool {
    check_file(input) | with_checksums(input).is_some_and(|file| check_file(&file))
}

fn check_file(bytes: &[u8]) -> bool {
    let disk = SimDisk::new(0);
    let file = disk.open_or_create_file(Path::new("/audit/segment")).expect("a working disk");
    file.write_at(0, bytes).expect("a working disk");
    let mut visited = Vec::new();
    let Ok(numbers) = read_segment_file(file, "acme:user:alice", |number, _| visited.push(number))
    else {
        return false;
    };
    assert!(numbers.eq(visited));
    true
}

fn with_checksums(input: &[u8]) -> Option<Vec<u8>> {
    const MAGIC_AND_VERSION: usize = 5;
    const FIRST_RECORD_AND_HASH: usize = 40;
    let mut file = input.to_vec();
    let length = |bytes: &[u8; 4]| u32::from_be_bytes(*bytes) as usize;
    let (header_bytes, rest) = file.get_mut(MAGIC_AND_VERSION..)?.split_first_chunk_mut()?;
    let (header, mut values) = rest.split_at_mut_checked(length(header_bytes))?;
    let (header, header_checksum) = header.split_last_chunk_mut()?;
    let mut directory = header.get_mut(FIRST_RECORD_AND_HASH..)?;
    while let Some((key_bytes, rest)) = directory.split_first_chunk_mut() {
        let (value_bytes, rest) = rest.get_mut(length(key_bytes)..)?.split_first_chunk_mut()?;
        let (checksum, rest) = rest.split_first_chunk_mut()?;
        let (value, following) = values.split_at_mut_checked(length(value_bytes))?;
        *checksum = crc32c::crc32c(value).to_be_bytes();
        (directory, values) = (rest, following);
    }
    *header_checksum = crc32c::crc32c(header).to_be_bytes();
    Some(file)
}
