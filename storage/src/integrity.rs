//! Checks of a whole data directory, for damage that ordinary reads would not find.

use std::ops::ControlFlow;

use aws_lc_rs::digest::{Context, SHA256};

use crate::datadir::damage::is_damage;
use crate::engine::{KEYS_END, RowVisitor};
use crate::error::StorageError;
use crate::log::LogStore;
use crate::snapshot::{ManifestFile, SnapshotFiles};
use crate::state::StateStore;
use crate::state::generation::generation_folder;

/// The bytes that one step of a [`Verification`] reads.
const STEP_BYTES: usize = 2 << 20;

/// A position in the verification of all log entries, rows, snapshot files and audit segments of a running node. A
/// damaged segment is replaced, and other damage raises the [alarm](crate::datadir::damage).
#[derive(Clone)]
pub enum Verification {
    /// At this log entry.
    Log(u64),
    /// At this key of the log's files. A compaction reads the purged entries too, and fails if one is damaged.
    LogFiles(Vec<u8>),
    /// At this key of the state.
    Rows(Vec<u8>),
    /// In this file of the snapshot; `None` before the first.
    Snapshot(Option<Box<PartlyHashed>>),
    /// At this audit record.
    Segments(u64),
}

/// A file whose first bytes have been read.
#[derive(Clone)]
pub struct PartlyHashed {
    file: ManifestFile,
    offset: u64,
    hash: Context,
}

impl Default for Verification {
    fn default() -> Self {
        Self::Log(0)
    }
}

impl Verification {
    /// Reads a little, and returns the next position; `None` at the end.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], [`StorageError::OnlyLogDamaged`], [`StorageError::Database`].
    pub fn step(
        &self,
        log: &LogStore,
        state: &StateStore,
        has_other_voters: bool,
    ) -> Result<Option<Self>, StorageError> {
        let version = state.current();
        let view = version.view();
        let chain = view.audit_chain();
        match self {
            Self::Log(from) => {
                let next = log.verify(*from, STEP_BYTES)?;
                Ok(Some(next.map_or(Self::LogFiles(Vec::new()), Self::Log)))
            }
            Self::LogFiles(from) => {
                let next = match read_rows(|visit| log.engine().scan_stored(from, visit)) {
                    // Stopping now would lose the writes since the last backup.
                    Err(error) if is_damage(&error) && !has_other_voters => {
                        return Err(StorageError::OnlyLogDamaged(error.to_string()));
                    }
                    result => state.datadir().alarm().watch(result)?,
                };
                Ok(Some(next.map_or(Self::Rows(Vec::new()), Self::LogFiles)))
            }
            Self::Rows(from) => {
                let next = read_rows(|visit| chain.rows.scan(from, KEYS_END, visit))?;
                if next.is_none() {
                    log.engine().ensure_files_exist()?;
                    state.engine().ensure_files_exist()?;
                }
                Ok(Some(next.map_or(Self::Snapshot(None), Self::Rows)))
            }
            Self::Snapshot(from) => {
                let snapshot = state.current_snapshot();
                let next = snapshot.map(|files| hash_files(&files, from.as_deref())).transpose()?;
                let next = next.flatten().map(|next| Self::Snapshot(Some(Box::new(next))));
                Ok(next.or(Some(Self::Segments(0))))
            }
            Self::Segments(from) => {
                let (mut bytes, mut next) = (0, None);
                chain.for_each_sealed(*from, |segment| {
                    if bytes >= STEP_BYTES {
                        next = Some(Self::Segments(segment.first));
                        return Ok(ControlFlow::Break(()));
                    }
                    bytes += chain.check_file(&segment);
                    Ok(ControlFlow::Continue(()))
                })?;
                Ok(next)
            }
        }
    }
}

/// Ends `scan` after one step's bytes, and returns the key at which to continue; `None` at the end.
fn read_rows(
    scan: impl FnOnce(&mut RowVisitor<'_>) -> Result<(), StorageError>,
) -> Result<Option<Vec<u8>>, StorageError> {
    let (mut bytes, mut next) = (0, None);
    scan(&mut |key, value| {
        if bytes >= STEP_BYTES {
            next = Some(key.to_vec());
            return Ok(ControlFlow::Break(()));
        }
        bytes += key.len() + value.len();
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(next)
}

/// Continues by name, because a busy node replaces its snapshot more often than it can verify one.
fn hash_files(
    snapshot: &SnapshotFiles,
    from: Option<&PartlyHashed>,
) -> Result<Option<PartlyHashed>, StorageError> {
    let (files, mut bytes) = (snapshot.manifest().files.iter().enumerate(), 0);
    for (number, file) in files.filter(|(_, file)| from.is_none_or(|at| file.name >= at.file.name))
    {
        let new = || PartlyHashed { file: file.clone(), offset: 0, hash: Context::new(&SHA256) };
        let mut read = from.filter(|at| at.file == *file).cloned().unwrap_or_else(new);
        while read.offset < file.len {
            if bytes >= STEP_BYTES {
                return Ok(Some(read));
            }
            let chunk = snapshot.read_chunk(number, read.offset, STEP_BYTES)?;
            read.hash.update(&chunk);
            read.offset += chunk.len() as u64;
            bytes += chunk.len();
        }
        snapshot.check_hash(file, read.hash)?;
    }
    Ok(None)
}

/// Stops a node whose log, state or snapshot was deleted. Its open files would keep working until it exits.
///
/// # Errors
/// [`StorageError::Corrupt`], [`StorageError::Io`].
pub fn check_directories(state: &StateStore) -> Result<(), StorageError> {
    // The version keeps its generation from being removed.
    let (datadir, version) = (state.datadir(), state.current());
    for folder in [datadir.log_dir(), generation_folder(datadir, version.generation_number())] {
        datadir.alarm().watch(datadir.disk().ensure_not_deleted(&folder))?;
    }
    state.current_snapshot().map_or(Ok(()), |snapshot| snapshot.ensure_not_deleted())
}
