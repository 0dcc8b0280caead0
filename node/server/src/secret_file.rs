//! Reads the files that contain the backup key and the credentials of a store.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use zeroize::Zeroizing;

pub(crate) fn read(path: &Path, bytes_max: u64) -> io::Result<Zeroizing<String>> {
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > bytes_max {
        return Err(io::Error::other(format!(
            "expected a regular file of at most {bytes_max} bytes"
        )));
    }
    // Kubernetes grants access to a mounted Secret through the group.
    let mode = metadata.mode() & 0o777;
    if mode & 0o027 != 0 {
        return Err(io::Error::other(format!(
            "the file is accessible to other users (mode {mode:03o}); set its mode to 600 or 640"
        )));
    }
    std::fs::read_to_string(path).map(Zeroizing::new)
}
