//! Replaces the files of a directory in one step.
//!
//! As in Kubernetes volumes, each file is a symbolic link that leads through one shared link to the current version.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, symlink};
use std::path::Path;

const CURRENT: &str = "..data";

pub(crate) struct File<'a> {
    pub(crate) name: &'a str,
    pub(crate) mode: u32,
    pub(crate) contents: &'a [u8],
}

pub(crate) fn replace<'a>(
    directory: &Path,
    files: impl Iterator<Item = File<'a>>,
) -> io::Result<()> {
    let previous = fs::read_link(directory.join(CURRENT)).ok();
    let mut version = tempfile::Builder::new().prefix("..version-").tempdir_in(directory)?;
    let mut names = Vec::new();
    for File { name, mode, contents } in files {
        let path = version.path().join(name);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
        file.write_all(contents)?;
        file.sync_all()?;
        names.push(name);
    }
    link(directory, CURRENT, version.path().file_name().unwrap_or_default().as_ref())?;
    version.disable_cleanup(true);
    for name in names {
        link(directory, name, &Path::new(CURRENT).join(name))?;
    }
    if let Some(previous) = previous {
        fs::remove_dir_all(directory.join(previous)).ok();
    }
    Ok(())
}

fn link(directory: &Path, name: &str, target: &Path) -> io::Result<()> {
    let (path, next) = (directory.join(name), directory.join("..data_next"));
    if fs::read_link(&path).is_ok_and(|current| current == target) {
        return Ok(());
    }
    fs::remove_file(&next).ok();
    symlink(target, &next)?;
    fs::rename(next, path)
}
