//! Checks that a backup can be restored, by unpacking it.

use std::ops::ControlFlow;
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::backup::BackupError;
use conclave_storage::seal::{Cipher, Keyring, RootKey};
use conclave_storage::{Datadir, FailPoints, StateStore, StorageError};

use crate::backup::{BackupInfo, OpenBackup, backup_failure};
use crate::keys::sealed_values::open_all_values;

const HISTORY_PAGE: usize = 16;

/// Unpacks a backup into a temporary directory in `parent`, decodes its rows, and decrypts every value. Blocks.
/// `on_progress` gets the bytes read.
///
/// # Errors
/// [`Exit::Failed`] only if the backup is damaged; other codes if it cannot be fetched or unpacked.
pub fn verify(
    backup: OpenBackup,
    parent: &Path,
    mut on_progress: impl FnMut(&BackupInfo, usize),
) -> Result<BackupInfo, Failure> {
    let OpenBackup { path, info, mut reader, .. } = backup;
    let what = format!("cannot unpack the backup in {}", parent.display());
    let scratch = tempfile::tempdir_in(parent).context(Exit::Configuration, &what)?;
    let datadir = Datadir::open(&scratch.path().join("data"), FailPoints::new())
        .context(Exit::Fault, &what)?;
    let state = StateStore::open(&datadir).context(Exit::Fault, &what)?;
    let failed = |error| backup_failure(&path, &error);
    let bytes = reader.install(&state, |bytes| on_progress(&info, bytes)).map_err(failed)?;
    let read = read_everything(&state, &reader.contents().root_key, info.missing_audit_records);
    read.map_err(BackupError::in_contents).map_err(failed)?;
    Ok(BackupInfo { bytes, ..info })
}

/// Reads the rows that are not loaded into memory. Returns the cipher, and how many values it has decrypted.
pub(crate) fn read_everything(
    state: &StateStore,
    root: &RootKey,
    missing_audit_records: Option<u64>,
) -> Result<(Cipher, usize), StorageError> {
    state.state_hash()?;
    let missing = state.read(|view| {
        let chain = view.audit_chain();
        chain.for_each(chain.sealed_end()?, |_, _| ControlFlow::Continue(()))?;
        chain.verify_sealed()
    })?;
    if missing > missing_audit_records.unwrap_or(0) {
        let detail = format!("{missing} records are missing or altered");
        return Err(StorageError::corrupt("the audit chain", detail));
    }
    let mut next = 0;
    while let Some(last) = state.history(next, HISTORY_PAGE)?.last() {
        next = last.index + 1;
    }
    let keyring = state.read(|view| view.state.keyring().cloned());
    let keyring = keyring.ok_or_else(|| StorageError::corrupt("the keyring", "it is missing"))?;
    let cipher = Cipher::new(root, &Keyring::unwrap(&keyring, root)?);
    let count = open_all_values(state, &cipher)?;
    Ok((cipher, count))
}
