//! The paths that the public modules had in earlier releases.

pub use crate::api::loopback;
pub use crate::args::times as time_arg;
pub use crate::commands::pki::{acme, cas, certificates, follow, issue};
pub use crate::config::{authn, conjurrc, netrc, settings};
pub use crate::files::x509 as x509_files;
pub use crate::routes::operator;
pub use crate::terminal::{input, labels, output, progress};
