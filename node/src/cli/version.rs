//! The text of `conclave --version`.

use std::sync::LazyLock;

/// The version and the commit. The commit comes from a variable of the build and not from git, so that a new commit
/// does not compile the crate again.
pub(super) fn text() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| {
        let commit = option_env!("CONCLAVE_COMMIT").filter(|commit| !commit.is_empty());
        format!("{} (commit {})", env!("CARGO_PKG_VERSION"), commit.unwrap_or("unknown"))
    });
    &TEXT
}
