//! Reads environment variables. An empty variable counts as unset.

use std::ffi::OsString;
use std::path::PathBuf;

/// The value of a variable, if it is valid UTF-8.
#[expect(clippy::disallowed_methods, reason = "this module is the one reader of the environment")]
pub fn text_var(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Whether a variable exists, even with an empty value.
pub fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some()
}

/// The value of a variable that names a file.
pub fn path_var(name: &str) -> Option<PathBuf> {
    let value: Option<OsString> = std::env::var_os(name);
    value.filter(|value| !value.is_empty()).map(PathBuf::from)
}
