//! Marks in the log database that name the last entry known to be synced. Each append writes one, so
//! a later part of the write-ahead log proves that the earlier entries were on the disk.
//!
//! A power cut may tear unsynced writes. The database then opens with everything before the damage,
//! which is correct. It does the same when a disk has lost synced data, and acknowledged entries would
//! silently be gone. The marks after the damage tell the two cases apart. They are searched for as raw
//! bytes, because the database does not read the rest of a block after a damaged record.

use std::path::Path;

use memchr::memmem::Finder;

use crate::disk::Disk;
use crate::error::StorageError;
use crate::util::encoding::{Reader, put_checksum, verify_checksum};

/// Start of each mark. It is not valid UTF-8, so no client can write a mark into the log.
const MAGIC: [u8; 8] = [0xff, 0xfe, b'c', b'v', b's', b'y', 0xfe, 0xff];
/// Length of a mark.
const MARK_BYTES: usize = 36;
/// Bytes of a file searched at a time.
const WINDOW_BYTES: usize = 1 << 20;

/// The last entry that was known to be on the disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SyncedMark {
    /// Its index.
    pub(crate) index: u64,
    /// Digest of its record.
    pub(crate) digest: [u8; 16],
}

impl SyncedMark {
    // magic (8) | index (u64) | digest (16) | crc32c
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&self.index.to_be_bytes());
        out.extend_from_slice(&self.digest);
        put_checksum(&mut out);
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, StorageError> {
        const WHAT: &str = "a synced mark";
        let mut reader = Reader::new(verify_checksum(bytes, WHAT)?, WHAT);
        reader.take(MAGIC.len())?;
        let (index, digest) = (reader.u64()?, reader.array()?);
        reader.expect_end()?;
        Ok(Self { index, digest })
    }
}

/// The last mark in the write-ahead logs of a database, damaged or not.
pub(crate) fn last_synced_mark(
    disk: &dyn Disk,
    folder: &Path,
) -> Result<Option<SyncedMark>, StorageError> {
    let mut names = disk.list_dir(folder)?;
    names.retain(|name| Path::new(name).extension().is_some_and(|extension| extension == "log"));
    // They are numbered, with at least six digits.
    names.sort_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
    for name in names.iter().rev() {
        let found = last_mark_in_file(disk, &folder.join(name))?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn last_mark_in_file(disk: &dyn Disk, path: &Path) -> Result<Option<SyncedMark>, StorageError> {
    let Some(file) = disk.open_file(path)? else { return Ok(None) };
    let finder = Finder::new(&MAGIC);
    let mut window = vec![0; WINDOW_BYTES];
    let (mut last, mut offset) = (None, 0);
    loop {
        let read = file.read_at(offset, &mut window)?;
        for at in finder.find_iter(&window[..read]) {
            if let Some(Ok(note)) = window[..read].get(at..at + MARK_BYTES).map(SyncedMark::decode)
            {
                last = Some(note);
            }
        }
        if read < MARK_BYTES {
            return Ok(last);
        }
        // The windows overlap, so that a mark across the border is found.
        offset += (read + 1 - MARK_BYTES) as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::util::encoding::hex;

    #[test]
    fn synced_mark_encoding_is_stable() {
        let note = SyncedMark { index: 258, digest: [0xab; 16] };
        let bytes = note.encode();
        assert_eq!(bytes.len(), MARK_BYTES);
        assert!(hex(&bytes).starts_with("fffe63767379feff0000000000000102abab"), "{}", hex(&bytes));
        assert_eq!(SyncedMark::decode(&bytes).unwrap(), note);
        assert!(String::from_utf8(MAGIC.to_vec()).is_err(), "it must not be valid UTF-8");
    }

    #[test]
    fn last_mark_is_found_across_windows_and_files() {
        let (disk, folder) = (SimDisk::new(1), Path::new("/log"));
        let write = |name: &str, offset: usize, index: u64| {
            let file = disk.open_or_create_file(&folder.join(name)).unwrap();
            file.write_at(offset as u64, &SyncedMark { index, digest: [1; 16] }.encode()).unwrap();
        };
        let last = || last_synced_mark(&disk, folder).unwrap().map(|note| note.index);
        assert_eq!(last(), None);
        write("000009.log", 7, 1);
        write("000009.log", WINDOW_BYTES - 5, 2);
        assert_eq!(last(), Some(2));
        write("000009.log", 2 * WINDOW_BYTES + 100, 3);
        assert_eq!(last(), Some(3));
        drop(disk.open_or_create_file(&folder.join("000010.log")).unwrap());
        write("000011.txt", 0, 9);
        assert_eq!(last(), Some(3), "an empty log and other files are ignored");
        write("000010.log", 0, 4);
        assert_eq!(last(), Some(4));
    }
}
