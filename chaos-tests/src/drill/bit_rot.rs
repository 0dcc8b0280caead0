//! Damages one of a node's files in place, as a failing disk or a careless operator does.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::canary::files_below;
use crate::process::command::HarnessError;
use crate::rng::Rng;

const SECTOR_BYTES: u64 = 512;

#[derive(Debug, Clone, Copy)]
pub(super) enum Damage {
    FlippedBit,
    ZeroedSector,
    DeletedFile,
}

impl Damage {
    pub(super) const ALL: [Self; 3] = [Self::FlippedBit, Self::ZeroedSector, Self::DeletedFile];

    /// Returns a description.
    pub(super) fn apply(self, path: &Path, rng: &mut Rng) -> std::io::Result<String> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let length = file.metadata()?.len();
        let at = rng.below(length.max(1));
        match self {
            Self::FlippedBit => {
                let mut byte = [0];
                file.read_exact_at(&mut byte, at)?;
                file.write_all_at(&[byte[0] ^ (1 << rng.below(8))], at)?;
            }
            Self::ZeroedSector => {
                let start = at - at % SECTOR_BYTES;
                let zeros = vec![0; usize::try_from(SECTOR_BYTES.min(length - start)).unwrap_or(0)];
                file.write_all_at(&zeros, start)?;
            }
            Self::DeletedFile => std::fs::remove_file(path)?,
        }
        Ok(format!("{self:?} at byte {at} of {length} in {}", path.display()))
    }
}

/// The files below a directory that a node reads back, which excludes text logs, locks and RocksDB's options.
pub(super) fn data_files(directory: &Path) -> Result<Vec<PathBuf>, HarnessError> {
    let mut files = files_below(directory)?;
    files.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        !["LOG", "LOCK", "OPTIONS"].iter().any(|prefix| name.starts_with(prefix))
            && std::fs::metadata(file).is_ok_and(|metadata| metadata.len() > 0)
    });
    Ok(files)
}
