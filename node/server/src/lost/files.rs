//! The directory `lost`, with a list and a backup for each timeline that has replaced entries of this node. Only the
//! operator deletes them. All functions block.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::types::digest::hex;
use conclave_raft::timeline::TimelineId;
use conclave_storage::StateStore;

use super::list::LostList;
use crate::backup_store::ensure_space;
use crate::config::NodeConfig;

pub(super) const LIST: &str = "json";
pub(super) const BACKUP: &str = "backup";
const PREFIX: &str = "timeline-";

/// The name of the file that is being written. It is fixed, so that crashes leave at most one such file.
static PARTIAL: Mutex<&str> = Mutex::new("partial");

#[derive(Clone)]
pub(super) struct LostDir {
    dir: PathBuf,
    data: PathBuf,
    reserve: u64,
}

impl LostDir {
    pub(super) fn new(node: &NodeConfig) -> Self {
        Self { dir: node.data.join("lost"), data: node.data.clone(), reserve: node.disk_reserve }
    }

    pub(super) fn path(&self, timeline: TimelineId, extension: &str) -> PathBuf {
        self.dir.join(format!(
            "{PREFIX}{}-{}.{extension}",
            timeline.number,
            hex(&timeline.random[..4])
        ))
    }

    /// The files of all lists, sorted by name.
    pub(super) fn lists(&self) -> Result<Vec<PathBuf>, Failure> {
        let entries = match fs::read_dir(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let mut paths: Vec<_> = entries
            .context(Exit::Failed, self.dir.display())?
            .iter()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX))
            .map(fs::DirEntry::path)
            .filter(|path| path.extension().is_some_and(|extension| extension == LIST))
            .collect();
        paths.sort();
        Ok(paths)
    }

    /// Removes the changes that `state` has from all lists, and returns the sizes of their files.
    pub(super) fn remove_kept(&self, state: &StateStore) -> Result<Vec<u64>, Failure> {
        let update = |path: &PathBuf| {
            let bytes = fs::read(path).context(Exit::Failed, path.display())?;
            let mut list = LostList::decode(&bytes).map_err(|reason| {
                Failure::new(Exit::Failed, format!("{}: {reason}", path.display()))
            })?;
            let before = list.changes.len();
            list.remove_kept(state).context(Exit::Fault, "cannot read the history")?;
            if list.changes.len() == before {
                Ok(bytes.len() as u64)
            } else {
                self.write_list(path, &list)
            }
        };
        self.lists()?.iter().map(update).collect()
    }

    /// Returns the size of the file.
    pub(super) fn write_list(&self, path: &Path, list: &LostList) -> Result<u64, Failure> {
        let json = serde_json::to_vec(list).context(Exit::Failed, path.display())?;
        self.write(path, json.len() as u64, json.as_slice()).map(|()| json.len() as u64)
    }

    /// The file appears only once it is complete and durable.
    pub(super) fn write(
        &self,
        path: &Path,
        size: u64,
        mut content: impl Read,
    ) -> Result<(), Failure> {
        let name = PARTIAL.lock().unwrap_or_else(PoisonError::into_inner);
        let mut write = || -> io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
            File::open(&self.data)?.sync_all()?;
            fs::remove_file(self.dir.join(*name)).ok();
            ensure_space(&self.dir, size, &self.data, self.reserve)?;
            let mut file =
                tempfile::Builder::new().prefix(*name).rand_bytes(0).tempfile_in(&self.dir)?;
            io::copy(&mut content, &mut file)?;
            file.as_file().sync_all()?;
            file.persist(path)?;
            File::open(&self.dir)?.sync_all()
        };
        write().context(Exit::Failed, format_args!("cannot write {}", path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_fails_without_space_and_succeeds_after_an_interrupted_one() {
        let data = tempfile::tempdir().unwrap();
        let lost =
            LostDir { dir: data.path().join("lost"), data: data.path().to_owned(), reserve: 0 };
        let path = lost.path(TimelineId::default(), LIST);
        assert!(lost.write(&path, u64::MAX, io::empty()).is_err());
        fs::write(lost.dir.join("partial"), "interrupted").unwrap();
        assert!(lost.lists().unwrap().is_empty());
        lost.write(&path, 2, &b"{}"[..]).unwrap();
        assert_eq!(fs::read_dir(&lost.dir).unwrap().count(), 1);
        assert_eq!(lost.lists().unwrap(), [path]);
    }
}
