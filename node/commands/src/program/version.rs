//! `conclave version` and `conclave --version`.

use std::sync::LazyLock;

use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::Failure;
use serde_json::json;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version and the commit.
pub(crate) fn text() -> &'static str {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| format!("{VERSION} (commit {})", commit().unwrap_or("unknown")));
    &TEXT
}

pub(crate) fn print(output: OutputFormat) -> Result<(), Failure> {
    output
        .show(&json!({ "version": VERSION, "commit": commit() }), || format!("conclave {}", text()))
}

/// It comes from a variable of the build and not from git, so that a new commit does not compile the crate again.
fn commit() -> Option<&'static str> {
    option_env!("CONCLAVE_COMMIT").filter(|commit| !commit.is_empty())
}
