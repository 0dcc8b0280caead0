//! Generations of the state database. Installing a snapshot creates a new one; the file `CURRENT` names the
//! active one.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use super::write_behind::WriteBehind;
use crate::audit::files::SegmentFiles;
use crate::datadir::Datadir;
use crate::datadir::watched_engine::watched;
use crate::engine::Profile;
use crate::error::StorageError;
use crate::snapshot::ManifestFile;

/// An open generation. Dropping the last reference removes its directory if it is obsolete.
pub(super) struct Generation {
    /// At least the index of the snapshot that it was installed from, so this node has applied all later entries itself.
    pub(super) number: u64,
    /// The files of the last snapshot built from it. Other databases use the same names for other files.
    pub(super) hashed_files: Mutex<Vec<ManifestFile>>,
    pub(super) segments: SegmentFiles,
    engine: Option<Arc<WriteBehind>>,
    folder: PathBuf,
    datadir: Datadir,
    /// Set when a newer generation is active.
    obsolete: AtomicBool,
}

impl Drop for Generation {
    fn drop(&mut self) {
        self.engine = None;
        if self.obsolete.load(Ordering::Acquire)
            && let Err(fault) = self.datadir.disk().remove(&self.folder)
        {
            tracing::warn!(%fault, "cannot remove an old state; will retry at the next startup");
        }
    }
}

impl Generation {
    pub(super) fn open(datadir: &Datadir, number: u64) -> Result<Self, StorageError> {
        Self::open_as(datadir, number, Profile::State)
    }

    pub(super) fn open_as(
        datadir: &Datadir,
        number: u64,
        profile: Profile,
    ) -> Result<Self, StorageError> {
        let folder = generation_folder(datadir, number);
        datadir.disk().create_dir(&folder)?;
        let engine = watched(datadir.disk().open_engine(&folder, profile)?, datadir.alarm());
        let engine = Some(Arc::new(WriteBehind::new(engine, &folder)));
        let obsolete = AtomicBool::new(false);
        let (hashed_files, segments) = (Mutex::default(), SegmentFiles::new(datadir));
        Ok(Self {
            number,
            hashed_files,
            segments,
            engine,
            folder,
            datadir: datadir.clone(),
            obsolete,
        })
    }

    #[expect(clippy::expect_used, reason = "the engine is taken out in drop only")]
    pub(super) fn engine(&self) -> &Arc<WriteBehind> {
        self.engine.as_ref().expect("the engine is there until drop")
    }

    /// Removes its directory after the last reader.
    pub(super) fn retire(&self) {
        self.obsolete.store(true, Ordering::Release);
    }
}

/// The file that names the active generation.
pub(crate) const CURRENT_FILE: &str = "CURRENT";

pub(crate) fn generation_name(number: u64) -> String {
    format!("{number:020}")
}

pub(crate) fn generation_folder(datadir: &Datadir, number: u64) -> PathBuf {
    datadir.state_dir().join(generation_name(number))
}

pub(crate) fn read_current_generation(datadir: &Datadir) -> Result<Option<u64>, StorageError> {
    let path = datadir.state_dir().join(CURRENT_FILE);
    let Some(bytes) = datadir.disk().read_file(&path, 64)? else {
        // CURRENT is written before the first generation is created.
        let names = datadir.disk().list_dir(&datadir.state_dir())?;
        if !names.iter().any(|name| name.parse::<u64>().is_ok()) {
            return Ok(None);
        }
        return Err(StorageError::corrupt(
            path.display().to_string(),
            "it is missing, although the directory contains data",
        ));
    };
    let number = std::str::from_utf8(&bytes).ok().and_then(|text| text.trim_end().parse().ok());
    number.map(Some).ok_or_else(|| {
        StorageError::corrupt(path.display().to_string(), "it does not contain a generation number")
    })
}

/// Only the first generation is named before it is created.
pub(crate) fn ensure_generation_exists(datadir: &Datadir, number: u64) -> Result<(), StorageError> {
    let folder = generation_folder(datadir, number);
    if number != 1 && datadir.disk().list_dir(&folder)?.is_empty() {
        return Err(StorageError::corrupt(folder.display().to_string(), "it is missing"));
    }
    Ok(())
}

pub(super) fn write_current_generation(datadir: &Datadir, number: u64) -> Result<(), StorageError> {
    let name = format!("{}\n", generation_name(number));
    datadir.disk().replace_file(&datadir.state_dir().join(CURRENT_FILE), name.as_bytes())
}
