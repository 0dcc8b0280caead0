//! The state's part of a scrub, which removes destroyed values from a node's files. A deleted row stays in the
//! database's files, in snapshots and in earlier generations until these are replaced.

use std::path::PathBuf;

use crate::error::StorageError;
use crate::keys::Table;
use crate::state::StateStore;
use crate::state::generation::{CURRENT_FILE, generation_name};

/// Has the generation and the index of the last scrub. Another generation comes from the files of another node.
const SCRUBBED_FILE: &str = "scrubbed";

/// A scrub in progress. Its steps are the methods, in their order; those that return a `bool` are repeated until they
/// return `true`.
#[derive(Clone)]
pub struct Scrub {
    store: StateStore,
    generation: u64,
    /// The last entry that had destroyed a value when the scrub began.
    pub index: u64,
}

impl StateStore {
    /// The last entry that destroyed a value; 0 if none did.
    pub fn last_destroy(&self) -> u64 {
        self.current().last_destroy()
    }

    /// The entry up to which destroyed values are gone from this node's files.
    ///
    /// # Errors
    /// When the disk cannot be read.
    pub fn scrubbed_index(&self) -> Result<u64, StorageError> {
        let datadir = self.datadir();
        let bytes =
            datadir.disk().read_file(&datadir.root().join(SCRUBBED_FILE), 64)?.unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let index = text.strip_prefix(&generation_name(self.current().generation_number()));
        Ok(index.and_then(|index| index.trim().parse().ok()).unwrap_or(0))
    }

    /// Begins a scrub.
    pub fn begin_scrub(&self) -> Scrub {
        let current = self.current();
        Scrub {
            store: self.clone(),
            generation: current.generation_number(),
            index: current.last_destroy(),
        }
    }
}

impl Scrub {
    /// Whether all views that can still read the values have been released.
    pub fn has_no_readers(&self) -> bool {
        !self.store.has_readers_before(self.index)
    }

    /// Rewrites the tables that hold values. Returns the replaced files, and the number of snapshots built from them.
    ///
    /// # Errors
    /// [`StorageError::Database`].
    pub fn rewrite(&self) -> Result<(Vec<PathBuf>, u64), StorageError> {
        let (engine, mut replaced) = (self.store.engine(), Vec::new());
        for (first, last) in [
            (Table::Trash, Table::Trash),
            (Table::Secret, Table::SecretValueV1),
            (Table::StagedPart, Table::StagedPart),
        ] {
            replaced.extend(engine.rewrite(&first.bounds().0[..]..&last.bounds().1[..])?);
        }
        self.store.wait_for_snapshot_build();
        Ok((replaced, self.snapshots_built()))
    }

    /// The number of snapshots that this process has built.
    pub fn snapshots_built(&self) -> u64 {
        self.store.snapshots_built()
    }

    /// Records the scrub once the `replaced` files and all older snapshots and generations are gone.
    ///
    /// # Errors
    /// Errors of the disk; [`StorageError::InvalidOperation`] if a snapshot has been installed meanwhile.
    pub fn finish(&self, replaced: &[PathBuf]) -> Result<bool, StorageError> {
        let datadir = self.store.datadir();
        let (disk, generation) = (datadir.disk(), generation_name(self.generation));
        if self.store.current().generation_number() != self.generation {
            return Err(StorageError::InvalidOperation(
                "a snapshot was installed during the scrub".into(),
            ));
        }
        disk.remove(&datadir.set_aside_dir())?;
        let mut is_clean = disk.list_dir(&datadir.snapshots_dir())?.len() == 1
            && disk
                .list_dir(&datadir.state_dir())?
                .iter()
                .all(|name| name == CURRENT_FILE || *name == generation);
        for path in replaced {
            is_clean &= disk.open_file(path)?.is_none();
        }
        if is_clean {
            disk.sync_dir(&datadir.snapshots_dir())?;
            disk.sync_dir(&datadir.state_dir())?;
            disk.replace_file(
                &datadir.root().join(SCRUBBED_FILE),
                format!("{generation} {}\n", self.index).as_bytes(),
            )?;
        }
        Ok(is_clean)
    }
}
