//! Checks that a backup can be restored, by unpacking it.

use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::{Cipher, Keyring, RootKey};
use conclave_storage::{Datadir, FailPoints, StateStore, StorageError};

use crate::backup::{OpenBackup, backup_failure};
use crate::keys::sealed_values::open_all_values;

const HISTORY_PAGE: usize = 16;

/// Unpacks a backup into a temporary directory in `parent`, decodes its rows, and decrypts every value. Blocks.
///
/// # Errors
/// When the backup is damaged or cannot be unpacked.
pub fn verify_deeply(mut backup: OpenBackup, parent: &Path) -> Result<(), Failure> {
    let what = format!("cannot unpack the backup in {}", parent.display());
    let scratch = tempfile::tempdir_in(parent).context(Exit::Configuration, &what)?;
    let datadir = Datadir::open(&scratch.path().join("data"), FailPoints::new())
        .context(Exit::Fault, &what)?;
    let state = StateStore::open(&datadir).context(Exit::Fault, &what)?;
    backup.reader.install(&state, drop).map_err(|error| backup_failure(&backup.path, &error))?;
    read_everything(&state, &backup.reader.contents().root_key)
        .map(drop)
        .context(Exit::Failed, backup.path.display())
}

/// Reads the rows that are not loaded into memory. Returns the cipher, and how many values it has decrypted.
pub(crate) fn read_everything(
    state: &StateStore,
    root: &RootKey,
) -> Result<(Cipher, usize), StorageError> {
    // This decodes the audit chain.
    state.state_hash()?;
    let mut next = 0;
    while let Some(last) = state.history(next, HISTORY_PAGE)?.last() {
        next = last.index + 1;
    }
    let keyring = state.read(|view| view.state.keyring().cloned());
    let keyring =
        keyring.ok_or_else(|| StorageError::Key("the backup has no keyring".to_owned()))?;
    let cipher = Cipher::new(root, &Keyring::unwrap(&keyring, root)?);
    let count = open_all_values(state, &cipher)?;
    Ok((cipher, count))
}
