//! Labels whose wording has changed since a release.

use std::io::{IsTerminal, stdout};

/// A label that was renamed: scripts that parse the output still get the released one.
pub fn label(on_terminal: &'static str, released: &'static str) -> &'static str {
    if stdout().is_terminal() { on_terminal } else { released }
}
