//! Reads the backup key.

use std::io::ErrorKind;
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::MasterKey;

use crate::secret_file;

const FILE_BYTES_MAX: u64 = 1024;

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
