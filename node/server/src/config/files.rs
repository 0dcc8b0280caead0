//! Checks the files that a configuration names.

use std::fs::File;
use std::io;
use std::path::Path;

use conclave_x509::file;

use super::error::{InvalidValue, invalid};

/// What a configuration is loaded for. It determines which of the files that it names are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadPurpose {
    /// For a command of the operator, which does not need them.
    Command,
    /// For `config check`, which may run where the secrets of the node are not.
    Check,
    /// For a running node, which no longer needs the secret that unsealed it.
    Reload,
    /// For the start of a node. It does not need the files of audit outputs or backups: these are tried again.
    Start,
    /// For a node that starts again in place, and has kept its master key.
    Restart,
}

impl LoadPurpose {
    pub(super) fn reads_files(self) -> bool {
        self != Self::Command
    }

    pub(super) fn reads_output_files(self) -> bool {
        matches!(self, Self::Check | Self::Reload)
    }
}

/// Checks that a PEM file has certificates.
pub(super) fn check_certificates(key: &'static str, path: &Path) -> Result<(), InvalidValue> {
    let read = std::fs::read(path).map(zeroize::Zeroizing::new);
    let read = read.and_then(|bytes| file::certificates(&bytes).map_err(io::Error::other));
    let Err(reason) = read else { return Ok(()) };
    let fix = format!("specify the path of a readable PEM file with certificates ({reason})");
    Err(invalid(key, path.display(), fix))
}

/// Checks that a file can be read. A pipe is not opened, since what it brings can be read only once.
pub(super) fn check_readable(key: &'static str, path: &Path) -> Result<(), InvalidValue> {
    let read = std::fs::metadata(path).and_then(|metadata| {
        if metadata.is_dir() {
            Err(io::ErrorKind::IsADirectory.into())
        } else if metadata.is_file() {
            File::open(path).map(drop)
        } else {
            Ok(())
        }
    });
    read.map_err(|error| {
        invalid(key, path.display(), format!("specify the path of a readable file ({error})"))
    })
}
