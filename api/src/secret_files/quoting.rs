//! Chooses dotenv quoting that three parsers read back unchanged: ours, and the `dotenv` libraries of Node.js and Python.
//!
//! They share no escape for a quote or a backslash, so the quoting must be one in which the value needs none:
//!
//! | Quotes | Node.js | Python |
//! |---|---|---|
//! | none | ends at `#` | ends at `#` after a space |
//! | single | has no escapes | converts `\\` and `\'` |
//! | double | converts `\n` and `\r` | also converts `\\`, `\'`, `\"`, `\a`, `\b`, `\f`, `\t` and `\v` |
//!
//! Python also expands `${NAME}` within any quotes, and both convert a literal carriage return to a line feed.

use super::dotenv::{QUOTES, is_space};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quoting {
    /// Also suits readers that do not remove quotes, such as `docker run --env-file`.
    Unnecessary,
    Single,
    /// A carriage return must be written as `\r`.
    Double,
    /// The value has special characters, but would be changed within either kind of quotes.
    Omitted,
}

impl Quoting {
    pub(super) fn of(value: &str) -> Option<Self> {
        let is_ordinary = |c: char| c.is_ascii_alphanumeric() || "_-./:@+,%=".contains(c);
        if value.contains('\0') || has_python_variable(value) {
            None
        } else if value.chars().all(is_ordinary) && !value.starts_with('=') {
            Some(Self::Unnecessary)
        } else if !value.contains(['\'', '\r']) && !has_escape(value, "\\") {
            Some(Self::Single)
        } else if !value.contains('"') && !has_escape(value, "\\'$abfnrtv\r") {
            Some(Self::Double)
        } else {
            can_omit_quotes(value).then_some(Self::Omitted)
        }
    }

    pub(super) const fn quote(self) -> &'static str {
        match self {
            Self::Unnecessary | Self::Omitted => "",
            Self::Single => "'",
            Self::Double => "\"",
        }
    }

    /// Whether a shell that runs the file would read the same value, and execute no part of it.
    pub(super) fn suits_shell(self, value: &str) -> bool {
        match self {
            Self::Unnecessary | Self::Single => true,
            Self::Double => !value.contains(['$', '`', '\\', '\r']),
            Self::Omitted => false,
        }
    }
}

/// Node.js has the narrowest syntax for keys, and drops `__proto__`.
pub(super) fn is_portable_key(key: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '_';
    key.starts_with(is_letter)
        && key.chars().all(|c| is_letter(c) || matches!(c, '.' | '-'))
        && key != "__proto__"
}

/// Whether a backslash precedes one of these characters, or the closing quote.
fn has_escape(value: &str, escaped: &str) -> bool {
    let mut following = value.match_indices('\\').map(|(at, _)| value[at + 1..].chars().next());
    following.any(|next| next.is_none_or(|next| escaped.contains(next)))
}

fn can_omit_quotes(value: &str) -> bool {
    // Python also counts the four ASCII separators as whitespace.
    let is_trimmed = |c: char| is_space(c) || matches!(c, '\u{1c}'..='\u{1f}');
    !value.contains(['#', '\n', '\r', '\u{2028}', '\u{2029}'])
        && !value.starts_with(QUOTES)
        && value.trim_matches(is_trimmed).len() == value.len()
}

/// Whether the value contains `${NAME}` or `${NAME:-default}`, where the name is any text without `:` and `}`.
fn has_python_variable(value: &str) -> bool {
    value.rsplit('}').skip(1).any(|before_brace| {
        let mut can_end_name = true;
        before_brace.rsplit(':').any(|part| {
            let is_variable = can_end_name && part.contains("${");
            can_end_name = part.starts_with('-');
            is_variable
        })
    })
}
