//! Writes keys and values as a file. The server's exports and the files of `conclave run` both come from here, so
//! that they follow the same rules.

mod quoting;

use std::collections::BTreeMap;

use zeroize::Zeroizing;

use self::quoting::Quoting;

/// Docker cannot read a file that has a longer line.
const DOCKER_LINE_BYTES_MAX: usize = (64 << 10) - 1;

/// The formats that can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// For dotenv libraries.
    Dotenv,
    /// For `docker run --env-file`, which has no quoting.
    Docker,
    /// For a POSIX shell.
    Shell,
    /// A JSON object.
    Json,
    /// A YAML mapping.
    Yaml,
    /// Summon's format of this name, in which every value is in double quotes.
    Properties,
    /// Summon's `@SUMMONENVFILE`, in which some values are in double quotes.
    SummonEnvFile,
}

/// Details that do not change what a reader gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    /// Quotes only where they are needed, and a line break after each key.
    Plain,
    /// As in the files of Summon: double quotes where they work, JSON on one line, and no final line break.
    Summon,
}

/// Why a key is omitted, or why a reader may get another value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// The value is not valid UTF-8.
    Binary,
    /// The format has no syntax for the name.
    Name,
    /// The value contains a NUL character.
    Nul,
    /// Docker cannot read the value.
    NotOneLine,
    /// Some dotenv libraries skip the key.
    UnusualName,
    /// Some dotenv libraries replace a part of the value.
    Variable,
    /// Some dotenv libraries do not decode the value.
    Escapes,
    /// A shell would change or execute the value.
    UnsafeInShell,
    /// Docker would keep the quotes around the value.
    Quoted,
}

impl Problem {
    /// Whether the key is missing from the file.
    pub const fn omits_key(self) -> bool {
        matches!(self, Self::Binary | Self::Name | Self::Nul | Self::NotOneLine)
    }

    /// The cause and the remedy, for a list of names that is safe to print.
    pub fn explain(self, names: &str) -> String {
        match self {
            Self::Binary => format!(
                "the values of {names} are not valid UTF-8; read them individually, or store them in Base64"
            ),
            Self::Name => {
                format!("the names {names} are not valid in this format; rename them, or use JSON")
            }
            Self::Nul => format!("the values of {names} contain a NUL character; use JSON"),
            Self::NotOneLine => format!(
                "Docker cannot read the values of {names}, which have a line break or exceed 64 KiB; \
                 store them in Base64, or use another format"
            ),
            Self::UnusualName => format!(
                "the dotenv library of Node.js ignores the names {names}; rename them, or use JSON"
            ),
            Self::Variable => format!(
                "the values of {names} contain ${{NAME}}, which python-dotenv expands; to keep them as they \
                 are, use JSON"
            ),
            Self::Escapes => format!(
                "the values of {names} need backslash escapes, which some dotenv libraries read \
                 differently; use JSON"
            ),
            Self::UnsafeInShell => format!(
                "load this file with a dotenv library, not with a shell, which could change or execute \
                 the values of {names}; for a shell, use the shell format"
            ),
            Self::Quoted => format!(
                "the values of {names} are in quotes, which Docker treats as part of the value; \
                 specify --env-file-format docker"
            ),
        }
    }
}

/// A file, and what its reader must know.
pub struct Written<'a> {
    /// The contents.
    pub text: Zeroizing<String>,
    /// The number of keys in the file.
    pub count: usize,
    /// The keys that have each problem.
    pub problems: BTreeMap<Problem, Vec<&'a str>>,
}

struct Item<'a> {
    key: &'a str,
    value: &'a str,
    quoting: Quoting,
}

impl Format {
    /// Whether a file in this format can have a key of this name.
    pub fn allows_name(self, key: &str) -> bool {
        let is_identifier = |others: &str| {
            key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
                && key.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
        };
        match self {
            Self::Json | Self::Yaml | Self::SummonEnvFile => true,
            Self::Shell => is_identifier("_"),
            Self::Properties => is_identifier("_."),
            Self::Dotenv | Self::Docker => {
                key.starts_with(is_key_letter)
                    && key.chars().all(is_key_character)
                    && !key.ends_with(':')
            }
        }
    }

    /// Writes the keys in the given order, and omits those that the format cannot represent.
    pub fn write<'a>(
        self,
        style: Style,
        values: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    ) -> Written<'a> {
        let (mut items, mut problems) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (key, value) in values {
            let mut report = |problem| problems.entry(problem).or_default().push(key);
            match self.check(key, value) {
                Ok(value) => {
                    let mut quoting = self.quoting(style, key, value, &mut report);
                    if self == Self::Dotenv && value.is_empty() && looks_wrapped(items.last(), key)
                    {
                        quoting = Quoting::Double;
                    }
                    items.push(Item { key, value, quoting });
                }
                Err(problem) => report(problem),
            }
        }
        // A buffer that grows would leave copies of the values in memory that is not wiped.
        let mut size = 0;
        self.emit(style, &items, &mut |part| size += part.len());
        let mut text = Zeroizing::new(String::with_capacity(size));
        self.emit(style, &items, &mut |part| text.push_str(part));
        Written { text, count: items.len(), problems }
    }

    fn check<'a>(self, key: &str, value: &'a [u8]) -> Result<&'a str, Problem> {
        let value = str::from_utf8(value).map_err(|_| Problem::Binary)?;
        if !self.allows_name(key) {
            Err(Problem::Name)
        } else if matches!(self, Self::Dotenv | Self::Docker | Self::Shell) && value.contains('\0')
        {
            Err(Problem::Nul)
        } else if self == Self::Docker
            && (value.contains(['\n', '\r']) || key.len() + 1 + value.len() > DOCKER_LINE_BYTES_MAX)
        {
            Err(Problem::NotOneLine)
        } else {
            Ok(value)
        }
    }

    fn quoting(
        self,
        style: Style,
        key: &str,
        value: &str,
        report: &mut impl FnMut(Problem),
    ) -> Quoting {
        match self {
            Self::Json | Self::Yaml | Self::Properties => Quoting::Json,
            Self::Shell => Quoting::Shell,
            Self::SummonEnvFile if value.contains([' ', '\t', '\n', '\r', '"', '\'', '\\']) => {
                report(Problem::Quoted);
                Quoting::Json
            }
            Self::SummonEnvFile | Self::Docker => Quoting::Unnecessary,
            Self::Dotenv => {
                let is_portable = quoting::is_portable_key(key);
                // A library that skips a key would take the further lines of its value for keys.
                let quoting = if (!is_portable && value.contains('\n'))
                    || (style == Style::Summon && !value.contains(['"', '\\', '$', '`']))
                {
                    Quoting::Escaped
                } else {
                    // Commands source Summon's files, and a shell would execute a value without quotes.
                    let best = Quoting::for_dotenv(value);
                    if (best, style) == (Quoting::Omitted, Style::Summon) {
                        Quoting::Escaped
                    } else {
                        best
                    }
                };
                let problems = [
                    (!is_portable, Problem::UnusualName),
                    (quoting::has_python_variable(value), Problem::Variable),
                    (!quoting.suits_libraries(value), Problem::Escapes),
                    (!quoting.suits_shell(value), Problem::UnsafeInShell),
                ];
                for (_, problem) in problems.into_iter().filter(|(applies, _)| *applies) {
                    report(problem);
                }
                quoting
            }
        }
    }

    fn emit(self, style: Style, items: &[Item<'_>], out: &mut dyn FnMut(&str)) {
        let [start, separator, end] = match (self, style) {
            (Self::Json, Style::Plain) if items.is_empty() => ["{", "", "\n}\n"],
            (Self::Json, Style::Plain) => ["{\n  ", ",\n  ", "\n}\n"],
            (Self::Json, Style::Summon) => ["{", ",", "}"],
            (_, Style::Plain) if !items.is_empty() => ["", "\n", "\n"],
            _ => ["", "\n", ""],
        };
        out(start);
        for (at, Item { key, value, quoting }) in items.iter().enumerate() {
            out(if at == 0 { "" } else { separator });
            if matches!(self, Self::Json | Self::Yaml) {
                Quoting::Json.emit(key, out);
                out(if (self, style) == (Self::Json, Style::Summon) { ":" } else { ": " });
            } else {
                out(if self == Self::Shell { "export " } else { "" });
                out(key);
                out("=");
            }
            quoting.emit(value, out);
        }
        out(end);
    }
}

/// Whether an import could take the line `key=` for the end of a Base64 value on the previous line.
fn looks_wrapped(previous: Option<&Item<'_>>, key: &str) -> bool {
    key.len() % 4 == 3
        && key.contains(|c: char| c.is_ascii_lowercase())
        && previous.is_some_and(|Item { value, .. }| {
            matches!(value.len(), 64 | 76) || value.contains("-----BEGIN")
        })
}

/// Whether a key of a dotenv file can begin with this character.
pub fn is_key_letter(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '\u{300}'..='\u{36f}')
}

/// Whether a key of a dotenv file can contain this character.
pub fn is_key_character(c: char) -> bool {
    is_key_letter(c) || matches!(c, '.' | '-' | ':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_in_a_file_of_summon_is_always_quoted() {
        let written = Format::Dotenv.write(Style::Summon, [("A", br#"a"b"'c';echo"#.as_slice())]);
        assert_eq!(*written.text, r#"A="a\"b\"'c';echo""#);
    }
}
