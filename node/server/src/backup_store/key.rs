//! Finds the key of scheduled backups: the one in `backup.key_file`, or else the cluster's own.
//!
//! The cluster's key is derived from the root key, so it is replaced together with that. It is lost with the cluster, so it
//! is used only if there are recovery shares, which open the backups too.

use std::io::ErrorKind;
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::MasterKey;

use crate::config::BackupConfig;
use crate::running_node::RunningNode;
use crate::secret_file;

const FILE_BYTES_MAX: u64 = 1024;

pub(crate) const NEEDS_SHARES: &str = "nothing outside the cluster could open its backups; create recovery \
                                       shares with `conclave cluster keys recovery create`, or set backup.key_file";

pub(super) async fn key_of(
    node: &RunningNode,
    config: &BackupConfig,
) -> Result<MasterKey, Failure> {
    match config.key_file.clone() {
        Some(path) => node.core.control.blocking(move || load_key(&path)).await,
        None => cluster_key(node),
    }
}

pub(crate) fn cluster_key(node: &RunningNode) -> Result<MasterKey, Failure> {
    if node.core.state.read(|view| view.state.recovery_set().is_none()) {
        return Err(Failure::new(Exit::Configuration, NEEDS_SHARES));
    }
    node.core.keys.current()?.root.backup_key().context(Exit::Fault, "backup key")
}

/// Reads the file `backup.key_file`.
///
/// # Errors
/// When it is missing, accessible to other users, or not a key.
pub fn load_key(path: &Path) -> Result<MasterKey, Failure> {
    let what = format!("backup.key_file {}", path.display());
    let text = secret_file::read(path, FILE_BYTES_MAX).map_err(|error| {
        let remedy = if error.kind() == ErrorKind::NotFound {
            "; copy the cluster's backup key there, or run `conclave backup key`"
        } else {
            ""
        };
        Failure::new(Exit::Configuration, format!("{what}: {error}{remedy}"))
    })?;
    let text = text.trim_start_matches('\u{feff}').as_bytes();
    MasterKey::from_text(text, "the key").context(Exit::Configuration, &what)
}
