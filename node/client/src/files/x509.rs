//! Reads the certificates, keys and CSRs that commands take as files, and converts them to PEM.

use std::path::Path;

use conclave_common::exit::{Context, Exit, Failure};
use conclave_x509::file::Contents;
use conclave_x509::{Csr, ReadError, to_pem};
use zeroize::Zeroizing;

use crate::terminal::input::read_bytes;

/// A file that has been read once, so that it may be a pipe.
pub struct X509File<'a> {
    path: &'a Path,
    contents: Contents,
}

impl<'a> X509File<'a> {
    /// Reads and parses a file.
    pub fn read(path: &'a Path) -> Result<Self, Failure> {
        Ok(Self { path, contents: describe(path, Contents::read(&read_bytes(path)?))? })
    }

    /// Whether the file contains a private key.
    pub fn has_private_key(&self) -> bool {
        self.contents.has_private_key()
    }

    /// The file's private key, as PEM.
    pub fn private_key(&self) -> Result<Zeroizing<String>, Failure> {
        Ok(describe(self.path, self.contents.private_key(None))?.to_pem())
    }

    /// The file's certificates, as PEM.
    pub fn into_certificates(self) -> Result<String, Failure> {
        Ok(to_pem(&describe(self.path, self.contents.into_certificates())?))
    }
}

pub(crate) fn read_csr(path: &Path) -> Result<Csr, Failure> {
    Csr::read(&read_bytes(path)?).context(Exit::Refused, path.display())
}

fn describe<T>(path: &Path, result: Result<T, ReadError>) -> Result<T, Failure> {
    result.context(Exit::Refused, format_args!("cannot use {}", path.display()))
}
