//! What the operator's commands need to know about standard output.

use std::path::Path;

pub use conclave_client::terminal::labels::label;

/// Whether the value of `--out` stands for standard output.
pub fn is_stdout(path: &Path) -> bool {
    path == Path::new("-")
}
