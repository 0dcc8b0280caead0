//! A backup store in a directory. The directory is never created, because a missing one may be a volume that is
//! not mounted.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use conclave_domain::types::time::Timestamp;

use super::mount::ensure_mounted;
use super::store::Store;
use crate::config::{NodeConfig, StoreConfig};
use crate::data_dir::disk_space::effective_reserve;

const PARTIAL: &str = ".partial";

pub(super) struct DirectoryStore(pub(super) PathBuf);

impl Store for DirectoryStore {
    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.0)?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn put(&self, name: &str, length: u64, content: &mut dyn Read) -> io::Result<()> {
        let (subdirectory, name) = name.split_once('/').unwrap_or(("", name));
        // Always at the top, where `discard_unfinished` finds it after a crash.
        let mut file =
            tempfile::Builder::new().prefix(name).suffix(PARTIAL).tempfile_in(&self.0)?;
        if io::copy(content, &mut file)? != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        file.as_file().sync_all()?;
        let directory = self.0.join(subdirectory);
        if !directory.exists() {
            fs::create_dir(&directory)?;
        }
        file.persist(directory.join(name))?;
        File::open(directory)?.sync_all()?;
        File::open(&self.0)?.sync_all()
    }

    fn get(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(File::open(self.0.join(name))?))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.0.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn discard_unfinished(&self, prefix: &str, before: Timestamp) -> io::Result<()> {
        let is_old =
            |name| self.0.join(name).metadata().is_ok_and(|file| file.mtime() < before.seconds());
        let names = self.list()?;
        let partial =
            names.iter().filter(|name| name.starts_with(prefix) && name.ends_with(PARTIAL));
        partial.filter(|name| is_old(*name)).try_for_each(|name| self.delete(name))
    }
}

/// Applies [`ensure_mounted`] and [`ensure_space`] to a store that is a directory.
pub(super) fn ensure_store_space(
    store: &StoreConfig,
    bytes: u64,
    node: &NodeConfig,
) -> io::Result<()> {
    let StoreConfig::Directory(path) = store else { return Ok(()) };
    ensure_mounted(store, &node.data)?;
    ensure_space(path, bytes, &node.data, node.disk_reserve)
}

/// Fails unless `bytes` fit into `directory`. If it shares a file system with the data directory, the node's disk
/// reserve must remain free as well, so that a backup never causes writes to be refused.
pub(crate) fn ensure_space(
    directory: &Path,
    bytes: u64,
    data: &Path,
    reserve: u64,
) -> io::Result<()> {
    let system = rustix::fs::statvfs(directory)?;
    let is_shared = directory.metadata()?.dev() == data.metadata()?.dev();
    let reserve = if is_shared { effective_reserve(reserve, &system) } else { 0 };
    let (needed, free) = (bytes.saturating_add(reserve), system.f_bavail * system.f_frsize);
    if needed <= free {
        return Ok(());
    }
    let text =
        format!("not enough disk space: {needed} bytes are required, but only {free} are free");
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_or_oversized_backup_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let store = DirectoryStore(dir.path().to_owned());
        assert!(store.put("short", 4, &mut &b"abc"[..]).is_err());
        let full = ensure_space(dir.path(), u64::MAX, dir.path(), 0).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
        assert!(store.list().unwrap().is_empty());
    }
}
