//! Locates the admin socket in a data directory.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// File name of the socket in the data directory.
const SOCKET: &str = "admin.sock";

/// Path of the socket through an open descriptor of its directory, because the system limits socket
/// paths to 108 bytes. Keep the returned file open for as long as the path is in use.
pub fn socket_path(data: &Path) -> std::io::Result<(File, PathBuf)> {
    let folder = File::open(data)?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/{SOCKET}", folder.as_raw_fd()));
    Ok((folder, path))
}
