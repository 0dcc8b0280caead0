//! Checks of a whole data directory, for damage that ordinary reads would not find.

use std::ops::ControlFlow;

use crate::datadir::Datadir;
use crate::disk::Tables;
use crate::error::StorageError;
use crate::log::{self, LogStore};
use crate::snapshot;
use crate::state::StateStore;
use crate::state::generation::{generation_folder, read_current_generation};

/// The bytes that one step of a [`Verification`] reads.
const STEP_BYTES: usize = 2 << 20;

/// A position in the verification of all log entries, rows and audit segments of a running node. A damaged segment is
/// replaced, and other damage stops the node.
#[derive(Debug, Clone)]
pub enum Verification {
    /// At this log entry.
    Log(u64),
    /// At this key.
    Rows(Vec<u8>),
    /// At this audit record.
    Segments(u64),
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
    /// [`StorageError::Corrupt`], [`StorageError::Database`].
    pub fn step(&self, log: &LogStore, state: &StateStore) -> Result<Option<Self>, StorageError> {
        let (version, mut bytes, mut next) = (state.current(), 0, None);
        let view = version.view();
        let chain = view.audit_chain();
        match self {
            Self::Log(from) => {
                Ok(Some(log.verify(*from, STEP_BYTES)?.map_or(Self::Rows(Vec::new()), Self::Log)))
            }
            Self::Rows(from) => {
                chain.rows.scan(from, &[0xff], &mut |key, value| {
                    if bytes >= STEP_BYTES {
                        next = Some(Self::Rows(key.to_vec()));
                        return Ok(ControlFlow::Break(()));
                    }
                    bytes += key.len() + value.len();
                    Ok(ControlFlow::Continue(()))
                })?;
                Ok(next.or(Some(Self::Segments(0))))
            }
            Self::Segments(from) => {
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

/// If an earlier run has found damage, verifies every block of the databases and the snapshot. The stores must not
/// be open yet. A node whose disk has only failed temporarily can therefore start again, and no other.
///
/// # Errors
/// [`StorageError::Corrupt`] or [`StorageError::DamagedSnapshot`] if the damage persists; errors of the disk.
pub fn verify_after_damage(datadir: &Datadir) -> Result<(), StorageError> {
    if !datadir.alarm().has_saved_finding()? {
        return Ok(());
    }
    tracing::warn!("storage.verifying: this node has stopped because of damaged data");
    let state = read_current_generation(datadir)?.map(|number| generation_folder(datadir, number));
    for folder in state.into_iter().chain([datadir.log_dir()]) {
        // The stores decide whether a missing database has held anything that is needed.
        if !datadir.disk().list_dir(&folder)?.is_empty() {
            datadir.disk().verify_tables(&folder, Tables::All)?;
        }
    }
    if !datadir.disk().list_dir(&datadir.log_dir())?.is_empty() {
        log::verify_closed(datadir)?;
    }
    if let Some(snapshot) = snapshot::newest(datadir)? {
        let verified = snapshot.verify();
        if let Err(StorageError::Corrupt { detail, .. }) = verified {
            return Err(StorageError::DamagedSnapshot { path: snapshot.dir().to_owned(), detail });
        }
        verified?;
    }
    datadir.alarm().remove_saved_finding()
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
