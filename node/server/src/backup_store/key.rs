//! Reads the backup key.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_storage::seal::MasterKey;
use zeroize::Zeroizing;

const FILE_BYTES_MAX: u64 = 1024;
/// The group may read the file, because Kubernetes mounts a Secret that way.
const FORBIDDEN_MODE_BITS: u32 = 0o027;

/// Reads the file `backup.key_file`.
///
/// # Errors
/// When it is missing, accessible to other users, or not a key.
pub fn load_key(path: &Path) -> Result<MasterKey, Failure> {
    let what = format!("backup.key_file {}", path.display());
    let invalid = |reason: &str| Failure::new(Exit::Configuration, format!("{what}: {reason}"));
    let metadata = path.metadata().map_err(|error| {
        invalid(&format!("{error}; copy the cluster's backup key there, or create the first one with `conclave backup key`"))
    })?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(invalid("not a key file; specify the file that `conclave backup key` created"));
    }
    if metadata.mode() & FORBIDDEN_MODE_BITS != 0 {
        return Err(invalid("the file is accessible to other users; set its mode to 600"));
    }
    let text = Zeroizing::new(std::fs::read(path).context(Exit::Configuration, &what)?);
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
    MasterKey::from_text(text, "the key").context(Exit::Configuration, &what)
}
