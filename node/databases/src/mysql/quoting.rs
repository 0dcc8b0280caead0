//! Quotes names and values for statements.

use zeroize::Zeroizing;

pub(super) fn account(name: &str) -> String {
    format!("{}@'%'", identifier(name))
}

pub(super) fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Only for sessions with `NO_BACKSLASH_ESCAPES`.
pub(super) fn literal(text: &str) -> Zeroizing<String> {
    let escaped = Zeroizing::new(text.replace('\'', "''"));
    Zeroizing::new(["'", &escaped, "'"].concat())
}
