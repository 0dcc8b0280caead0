//! Notices that a directory is no longer the store that it was, which usually means that a volume is not mounted.
//!
//! On first use, a node creates an empty marker file in the store, and records its name in the data directory. Each
//! node has its own marker, so members that share a store need not agree on anything.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use tempfile::NamedTempFile;

use crate::config::StoreConfig;

const MARKER_PREFIX: &str = ".conclave-store-";
/// The file in the data directory that contains the path of the marker. One thread at a time uses it.
static RECORD: Mutex<&str> = Mutex::new("backup-store");

/// Fails if the store is a directory that has lost the marker of the node with the data directory `data`.
pub(super) fn ensure_mounted(store: &StoreConfig, data: &Path) -> io::Result<()> {
    let StoreConfig::Directory(directory) = store else { return Ok(()) };
    let directory = std::path::absolute(directory)?;
    let reserved = RECORD.lock().unwrap_or_else(PoisonError::into_inner);
    let record = data.join(*reserved);
    let recorded = match fs::read(&record) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        result => result?,
    };
    let marker = Path::new(OsStr::from_bytes(&recorded));
    if marker.parent() != Some(directory.as_path()) {
        return adopt(&directory, data, &record);
    }
    if marker.try_exists()? {
        return Ok(());
    }
    let text = format!(
        "the marker file {} is missing, so the volume is probably not mounted; mount it, \
         or delete {} to use the directory as it is now",
        marker.display(),
        record.display()
    );
    Err(io::Error::new(ErrorKind::NotFound, text))
}

fn adopt(directory: &Path, data: &Path, record: &Path) -> io::Result<()> {
    let marker = tempfile::Builder::new().prefix(MARKER_PREFIX).tempfile_in(directory)?;
    File::open(directory)?.sync_all()?;
    let mut file = NamedTempFile::new_in(data)?;
    file.write_all(marker.path().as_os_str().as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(record)?;
    marker.keep()?;
    File::open(data)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_store_is_adopted_and_another_directory_in_its_place_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let [data, store, volume, local] =
            ["data", "store", "volume", "local"].map(|name| dir.path().join(name));
        let check = |path: &Path| {
            let store = StoreConfig::Directory(path.to_owned());
            ensure_mounted(&store, &data).map_err(|error| error.kind())
        };
        fs::create_dir(&data).unwrap();
        fs::create_dir(&store).unwrap();
        fs::write(store.join("earlier.backup"), "").unwrap();
        assert_eq!([check(&store), check(&store)], [Ok(()), Ok(())]);
        assert_eq!(fs::read_dir(&store).unwrap().count(), 2);

        fs::rename(&store, &volume).unwrap();
        fs::create_dir(&store).unwrap();
        assert_eq!(check(&store), Err(ErrorKind::NotFound));
        assert_eq!(fs::read_dir(&store).unwrap().count(), 0);

        // Once the operator has accepted the new directory, the old one is the wrong one.
        fs::remove_file(data.join("backup-store")).unwrap();
        assert_eq!(check(&store), Ok(()));
        fs::rename(&store, &local).unwrap();
        fs::rename(&volume, &store).unwrap();
        assert_eq!(check(&store), Err(ErrorKind::NotFound));
        assert_eq!(check(&local), Ok(()), "a changed setting names a new store");
    }
}
