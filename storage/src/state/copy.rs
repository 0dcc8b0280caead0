//! The state of an edge. It follows no log, and is written row by row.

use std::sync::Arc;

use bytes::Bytes;
use conclave_domain::model::effect::Effect;

use super::StateStore;
use super::apply::put_changes;
use crate::datadir::Datadir;
use crate::engine::{Durability, Engine as _, KEYS_END, Profile};
use crate::error::StorageError;
use crate::keys::Table;
use crate::snapshot::applied_mark::AppliedMark;

impl StateStore {
    /// As [`Self::open`], but refuses files in which an earlier process has found damage.
    ///
    /// # Errors
    /// [`StorageError::Corrupt`], after which the caller can use [`Self::discard_copy`].
    pub fn open_copy(datadir: &Datadir) -> Result<Self, StorageError> {
        match datadir.alarm().saved_finding()? {
            Some(finding) => Err(StorageError::corrupt("the copy", finding)),
            None => Self::open_files(datadir, Profile::Copy),
        }
    }

    /// Deletes the state, and with it the record of its damage.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn discard_copy(datadir: &Datadir) -> Result<(), StorageError> {
        datadir.disk().remove(&datadir.state_dir())?;
        datadir.disk().sync_dir(datadir.root())?;
        datadir.alarm().remove_saved_finding()
    }

    /// The damage that a read has found since the store was opened.
    #[must_use]
    pub fn damage_of_copy(&self) -> Option<String> {
        self.0.datadir.alarm().saved_finding().ok().flatten()
    }

    /// Writes rows atomically and durably, and then publishes them as the state at a log index of the cluster. The
    /// index can be lower than before. Without rows, nothing is written.
    ///
    /// # Errors
    /// Any error stops the store.
    pub fn write_copy(&self, index: u64, effects: &[Effect]) -> Result<(), StorageError> {
        let writer = &mut *self.writer();
        self.check_running()?;
        let current = self.current();
        let mark = AppliedMark { index, log_id: Bytes::new(), membership: Bytes::new() };
        if !effects.is_empty() {
            writer.batch.clear();
            self.stop_on_error(put_changes(&mut writer.batch, &[], effects))?;
            writer.batch.put(&[Table::Mark as u8], &mark.encode());
            self.stop_on_error(
                current.generation.engine().write(&writer.batch, Durability::Synced),
            )?;
            for effect in effects {
                writer.state.apply(effect);
            }
        }
        let state = writer.state.snapshot_after(&current.state);
        self.publish(state, mark, Arc::clone(&current.generation));
        Ok(())
    }

    /// Rewrites the files of the database without the deleted rows, unless a view can still read them.
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn scrub_copy(&self) -> Result<(), StorageError> {
        // The manifest still lists the files that the last rewrite has replaced.
        (0..2).try_for_each(|_| self.engine().rewrite(&[0][..]..KEYS_END).map(drop))
    }
}
