//! Quotes values. A dotenv file must suit three parsers: ours, and the `dotenv` libraries of Node.js and Python.
//!
//! They share no escape for a quote or a backslash, so the best quoting is one in which the value needs none:
//!
//! | Quotes | Node.js | Python |
//! |---|---|---|
//! | none | ends at `#` | ends at `#` after a space |
//! | single | has no escapes | converts `\\` and `\'` |
//! | double | converts `\n` and `\r` | also converts `\\`, `\'`, `\"`, `\a`, `\b`, `\f`, `\t` and `\v` |
//!
//! Python also expands `${NAME}` within any quotes, and both convert a literal carriage return to a line feed.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quoting {
    Unnecessary,
    Single,
    /// A carriage return is written as `\r`.
    Double,
    /// The value has special characters, but would be changed within either kind of quotes.
    Omitted,
    /// Double quotes on one line. Our parser reads any value in this form.
    Escaped,
    /// Single quotes, within which a shell interprets nothing.
    Shell,
    /// A string that is valid in both JSON and YAML.
    Json,
}

impl Quoting {
    pub(super) fn for_dotenv(value: &str) -> Self {
        let is_ordinary = |c: char| c.is_ascii_alphanumeric() || "_-./:@+,%=".contains(c);
        if value.chars().all(is_ordinary) && !value.starts_with('=') {
            Self::Unnecessary
        } else if !value.contains(['\'', '\r']) && !has_escape(value, "\\") {
            Self::Single
        } else if !value.contains('"') && !has_escape(value, "\\'$abfnrtv\r") {
            Self::Double
        } else if can_omit_quotes(value) {
            Self::Omitted
        } else {
            Self::Escaped
        }
    }

    /// Whether the libraries of Node.js and Python both remove this quoting.
    pub(super) fn suits_libraries(self, value: &str) -> bool {
        self != Self::Escaped || !value.contains(['"', '\\'])
    }

    /// Whether a shell that runs the file would read the same value, and execute no part of it.
    pub(super) fn suits_shell(self, value: &str) -> bool {
        match self {
            Self::Unnecessary | Self::Single | Self::Shell => true,
            Self::Double => !value.contains(['$', '`', '\\', '\r']),
            Self::Escaped => !value.contains(['$', '`', '\n', '\r']) && !self.escapes_tabs(value),
            Self::Omitted | Self::Json => false,
        }
    }

    /// Node.js would keep the escape, so a dotenv file has it only where that library fails anyway.
    fn escapes_tabs(self, value: &str) -> bool {
        value.contains('\t') && (self == Self::Json || !self.suits_libraries(value))
    }

    pub(super) fn emit(self, value: &str, out: &mut dyn FnMut(&str)) {
        let quote = match self {
            Self::Unnecessary | Self::Omitted => "",
            Self::Single | Self::Shell => "'",
            Self::Double | Self::Escaped | Self::Json => "\"",
        };
        let escapes_tabs = self.escapes_tabs(value);
        out(quote);
        for c in value.chars() {
            match (self, c) {
                (Self::Shell, '\'') => out(r"'\''"),
                (Self::Double | Self::Escaped | Self::Json, '\r') => out(r"\r"),
                (Self::Escaped | Self::Json, '\n') => out(r"\n"),
                (Self::Escaped | Self::Json, '"') => out("\\\""),
                (Self::Escaped | Self::Json, '\\') => out(r"\\"),
                (_, '\t') if escapes_tabs => out(r"\t"),
                // JSON allows some of these, but YAML does not, and an export is often printed to a terminal.
                (Self::Json, _)
                    if c.is_control()
                        || matches!(c, '\u{2028}' | '\u{2029}' | '\u{fffe}' | '\u{ffff}') =>
                {
                    out(r"\u");
                    for shift in [12, 8, 4, 0] {
                        let digit = (u32::from(c) >> shift) as usize % 16;
                        out(&"0123456789abcdef"[digit..=digit]);
                    }
                }
                _ => out(c.encode_utf8(&mut [0; 4])),
            }
        }
        out(quote);
        // The libraries take the end for an escaped quote. Without another one, they would consume the next keys.
        if self == Self::Escaped && value.ends_with('\\') {
            out(" # \"");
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
    let is_trimmed = |c: char| c.is_whitespace() || matches!(c, '\u{1c}'..='\u{1f}' | '\u{feff}');
    !value.contains(['#', '\n', '\r', '\u{2028}', '\u{2029}'])
        && !value.starts_with(['"', '\'', '`'])
        && value.trim_matches(is_trimmed).len() == value.len()
}

/// Whether the value contains `${NAME}` or `${NAME:-default}`, where the name is any text without `:` and `}`.
pub(super) fn has_python_variable(value: &str) -> bool {
    value.rsplit('}').skip(1).any(|before_brace| {
        let mut can_end_name = true;
        before_brace.rsplit(':').any(|part| {
            let is_variable = can_end_name && part.contains("${");
            can_end_name = part.starts_with('-');
            is_variable
        })
    })
}
