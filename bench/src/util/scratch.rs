//! The temporary directory of a run, on the disk whose fsync is calibrated; removed when the run ends.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::error::BenchError;

/// The temporary directory of a run.
pub struct ScratchDir(TempDir);

impl ScratchDir {
    /// Creates it in `parent`, or in the system's temporary directory.
    pub fn create(parent: Option<&Path>) -> Result<Self, BenchError> {
        let parent = parent.map_or_else(std::env::temp_dir, Path::to_path_buf);
        let folder = tempfile::Builder::new()
            .prefix("conclave-bench-")
            .tempdir_in(&parent)
            .map_err(BenchError::path("create a directory in", &parent))?;
        Ok(Self(folder))
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Creates an empty directory inside it.
    pub fn subdirectory(&self, name: &str) -> Result<PathBuf, BenchError> {
        let path = self.path().join(name);
        if path.exists() {
            std::fs::remove_dir_all(&path).map_err(BenchError::path("empty", &path))?;
        }
        std::fs::create_dir_all(&path).map_err(BenchError::path("create", &path))?;
        Ok(path)
    }
}
