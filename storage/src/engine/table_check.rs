//! Verifies the block checksums of RocksDB's table files, for which its Rust binding has no function.

use std::fs;
use std::path::Path;

use rocksdb::DB;

use super::Profile;
use super::rocks::{options, read_error, stored_rows};
use crate::error::StorageError;

/// Reads the whole database. That includes deleted and overwritten rows, because a compaction will read them too.
pub(crate) fn verify_all(folder: &Path) -> Result<(), StorageError> {
    let fault = |error| read_error(folder, &error);
    let mut options = options(Profile::State).map_err(fault)?;
    options.create_if_missing(false);
    options.set_max_sequential_skip_in_iterations(u64::MAX);
    let db = DB::open_for_read_only(&options, folder, false).map_err(fault)?;
    let mut rows = db.raw_iterator_opt(stored_rows());
    rows.seek_to_first();
    while rows.valid() {
        rows.next();
    }
    rows.status().map_err(fault)
}

/// Reads only these tables, unless one of them fails. It uses a scratch directory beside `folder`.
pub(crate) fn verify_named(folder: &Path, names: &[String]) -> Result<(), StorageError> {
    if names.is_empty() {
        return Ok(());
    }
    let scratch = folder.with_extension("check");
    fs::create_dir(&scratch).map_err(|error| StorageError::io("create", &scratch, error))?;
    let are_intact = survive_repair(folder, names, &scratch);
    fs::remove_dir_all(&scratch).map_err(|error| StorageError::io("remove", &scratch, error))?;
    // Only the scan tells damage from other errors, such as a lack of file descriptors.
    if are_intact { Ok(()) } else { verify_all(folder) }
}

/// A scan cannot be limited to some files, but a repair of a directory with links to them can. It reads each table
/// completely, changes none, and moves the unreadable ones away.
fn survive_repair(folder: &Path, names: &[String], scratch: &Path) -> bool {
    names.iter().all(|name| fs::hard_link(folder.join(name), scratch.join(name)).is_ok())
        && options(Profile::State).and_then(|options| DB::repair(&options, scratch)).is_ok()
        && names.iter().all(|name| scratch.join(name).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_named_tables_are_read_and_damage_is_found_even_in_deleted_rows() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("data");
        let db = DB::open(&options(Profile::State).unwrap(), &folder).unwrap();
        for row in 0..20_000_u32 {
            db.put(row.to_be_bytes(), row.to_string()).unwrap();
        }
        db.flush().unwrap();
        let mut batch = rocksdb::WriteBatch::default();
        batch.delete_range([0_u8], [1_u8]);
        db.write(batch).unwrap();
        db.flush().unwrap();
        db.put([0_u8], "later").unwrap();
        db.flush().unwrap();
        let files = db.live_files().unwrap();
        let mut names: Vec<_> = files.iter().map(|file| file.name.replace('/', "")).collect();
        names.sort();
        drop(db);
        verify_all(&folder).unwrap();

        let mut bytes = fs::read(folder.join(&names[0])).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(folder.join(&names[0]), bytes).unwrap();
        verify_named(&folder, &names[1..]).unwrap();
        assert!(matches!(verify_named(&folder, &names[..1]), Err(StorageError::Corrupt { .. })));
    }
}
