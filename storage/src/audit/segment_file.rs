//! The file of a sealed segment: the rows of its pages and its index, as a small sorted table.
//!
//! ```text
//! file      = "CVAS" | version | length of the header (u32) | header | the values of the rows
//! header    = first record (u64) | hash of the last record (32) | directory | crc32c
//! directory = for each row: key | length of the value (u32) | crc32c of the value
//! ```
//! Integers are big-endian, and a key is prefixed with its length (u32). A search reads only the rows that it needs.

use std::collections::BTreeMap;
use std::ops::Bound;

use conclave_domain::types::digest::Digest;

use crate::disk::DiskFile;
use crate::engine::{Batch, BatchWrite, EngineSnapshot, RowVisitor};
use crate::error::StorageError;
use crate::util::encoding::{Reader, len_u32, put_bytes, put_checksum, verify_checksum};

const MAGIC: &[u8; 4] = b"CVAS";
const VERSION: u8 = 1;
const WHAT: &str = "an audit segment";
const PREFIX_BYTES: usize = 9;
/// A segment has at most 9 MiB of text.
pub(crate) const FILE_BYTES_MAX: usize = 16 << 20;

/// An open file. Each read checks the checksum of its row.
pub(crate) struct SegmentFile {
    /// Records that had expired when it was written are not in it.
    pub(super) first: u64,
    pub(super) hash: Digest,
    directory: BTreeMap<Vec<u8>, Extent>,
    file: Box<dyn DiskFile>,
}

struct Extent {
    offset: u64,
    len: usize,
    checksum: u32,
}

/// The bytes of a file with the rows that `rows` puts.
pub(super) fn encode(first: u64, hash: &Digest, rows: &Batch) -> Vec<u8> {
    let (mut header, mut values) = ([&first.to_be_bytes()[..], &hash.0].concat(), Vec::new());
    for write in rows.iter() {
        let BatchWrite::Put(key, value) = write else { continue };
        put_bytes(&mut header, key);
        header.extend_from_slice(&len_u32(value.len()).to_be_bytes());
        header.extend_from_slice(&crc32c::crc32c(value).to_be_bytes());
        values.extend_from_slice(value);
    }
    put_checksum(&mut header);
    let mut bytes = [&MAGIC[..], &[VERSION]].concat();
    put_bytes(&mut bytes, &header);
    bytes.append(&mut values);
    bytes
}

impl SegmentFile {
    pub(super) fn open(file: Box<dyn DiskFile>) -> Result<Self, StorageError> {
        let prefix = read_exact(&*file, 0, PREFIX_BYTES)?;
        let mut prefix = Reader::new(&prefix, WHAT);
        if prefix.take(MAGIC.len())? != MAGIC {
            return Err(StorageError::corrupt(WHAT, "it does not start with the magic bytes"));
        }
        prefix.version(VERSION)?;
        let header = read_exact(&*file, PREFIX_BYTES as u64, prefix.u32()? as usize)?;
        let mut offset = (PREFIX_BYTES + header.len()) as u64;
        let mut header = Reader::new(verify_checksum(&header, WHAT)?, WHAT);
        let (first, hash, mut directory) =
            (header.u64()?, Digest(header.array()?), BTreeMap::new());
        while !header.is_empty() {
            let (key, len, checksum) = (header.bytes()?, header.u32()?, header.u32()?);
            directory.insert(key.to_vec(), Extent { offset, len: len as usize, checksum });
            offset += u64::from(len);
        }
        if file.len()? != offset {
            return Err(StorageError::corrupt(WHAT, "it has the wrong length"));
        }
        Ok(Self { first, hash, directory, file })
    }

    pub(crate) fn len(&self) -> Result<u64, StorageError> {
        self.file.len()
    }

    /// All its bytes, after a check of every row.
    pub(crate) fn read_all(&self) -> Result<Vec<u8>, StorageError> {
        let bytes = read_exact(&*self.file, 0, usize::try_from(self.len()?).unwrap_or(usize::MAX))?;
        for extent in self.directory.values() {
            let start = usize::try_from(extent.offset).unwrap_or(usize::MAX);
            extent.check(bytes.get(start..).and_then(|rest| rest.get(..extent.len)))?;
        }
        Ok(bytes)
    }

    fn read(&self, extent: &Extent) -> Result<Vec<u8>, StorageError> {
        let value = read_exact(&*self.file, extent.offset, extent.len)?;
        extent.check(Some(&value))?;
        Ok(value)
    }
}

impl Extent {
    fn check(&self, value: Option<&[u8]>) -> Result<(), StorageError> {
        if value.map(crc32c::crc32c) == Some(self.checksum) {
            return Ok(());
        }
        Err(StorageError::corrupt(WHAT, "a row does not match its checksum"))
    }
}

impl EngineSnapshot for SegmentFile {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StorageError> {
        self.directory.get(key).map(|extent| self.read(extent)).transpose()
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), StorageError> {
        let keys = (Bound::Included(from), Bound::Excluded(to));
        for (key, extent) in self.directory.range::<[u8], _>(keys) {
            if visit(key, &self.read(extent)?)?.is_break() {
                break;
            }
        }
        Ok(())
    }
}

fn read_exact(file: &dyn DiskFile, offset: u64, len: usize) -> Result<Vec<u8>, StorageError> {
    let mut bytes = vec![0; len.min(FILE_BYTES_MAX)];
    if file.read_at(offset, &mut bytes)? < len {
        return Err(StorageError::corrupt(WHAT, "it is truncated"));
    }
    Ok(bytes)
}
