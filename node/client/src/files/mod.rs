//! The files that commands read and write for their user.

pub(crate) mod atomic_directory;
pub mod x509;
