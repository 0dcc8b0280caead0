//! Parses dotenv files. The format has no specification, so a line that common parsers read differently gets a warning.

use conclave_api_types::file_writer::{is_key_character, is_key_letter};
use zeroize::Zeroizing;

use super::entry::{
    self, COMMENT, ESCAPES, Entries, Entry, FileError, INVISIBLE, TYPOGRAPHIC,
    has_invisible_character, has_typographic_quote,
};
use super::expansion::{self, Expansion};

/// How a shell writes an apostrophe within single quotes.
const SHELL_APOSTROPHE: &str = r"'\''";
const QUOTES: [char; 3] = ['"', '\'', '`'];

pub(super) fn parse(text: &str, expands: bool) -> Result<Entries, FileError> {
    let (mut entries, mut rest, mut line) = (Entries::new(), text, 1);
    let (mut previous, mut room) = ("", expansion::INSERTED_BYTES_MAX);
    while !rest.is_empty() {
        let (current, _) = split_line(rest);
        if continues_base64(previous, current) {
            let message = "this looks like the end of a Base64 value from the previous line; enclose multiline \
                           values in quotes, or write KEY=\"\" for an empty value";
            return Err(FileError::new(line, message));
        }
        previous = current;
        let after = if let Some((key, source)) = assignment(rest) {
            let expansion = expands.then_some(Expansion { earlier: &entries, room: &mut room });
            let (entry, after) =
                value(line, source, expansion).map_err(|message| FileError::new(line, message))?;
            if entries.get(key).is_none_or(|earlier| earlier.value != entry.value) {
                entry::add(&mut entries, key, entry)?;
            }
            after
        } else {
            skip_comment(rest).ok_or_else(|| {
                FileError::new(line, "expected KEY=value; enclose multiline values in quotes")
            })?
        };
        line += rest[..rest.len() - after.len()].matches('\n').count();
        rest = after;
    }
    Ok(entries)
}

/// Padding makes the last line of wrapped Base64 look like an assignment, whose key would be a part of the secret.
fn continues_base64(previous: &str, line: &str) -> bool {
    let is_base64 = |c: char| c.is_ascii_alphanumeric() || "+/-_".contains(c);
    let is_wrapped = assignment(previous).is_some_and(|(_, value)| {
        value.starts_with("-----BEGIN")
            || matches!(value.len(), 64 | 76) && value.chars().all(is_base64)
    });
    let line = line.trim_end();
    let data = line.trim_end_matches('=');
    let is_end = match line.len() - data.len() {
        1 => line.len().is_multiple_of(4) && data.contains(|c: char| c.is_ascii_lowercase()),
        padding => padding == 2,
    };
    is_wrapped && is_end && data.chars().all(is_base64)
}

/// Whitespace within a line. Files that were concatenated can have a byte order mark on any line.
fn is_space(c: char) -> bool {
    c != '\n' && c.is_whitespace() || c == '\u{feff}'
}

/// The first line, and the text after its line break.
fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// The text after the first line, if that is blank or a comment.
fn skip_comment(text: &str) -> Option<&str> {
    let (line, after) = split_line(text.trim_start_matches(is_space));
    (line.is_empty() || line.starts_with('#')).then_some(after)
}

/// The key on the first line, and everything after its equals sign.
pub(super) fn assignment(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start_matches(is_space);
    let exported = text.strip_prefix("export").filter(|rest| rest.starts_with([' ', '\t']));
    exported.and_then(|rest| key(rest.trim_start_matches(is_space))).or_else(|| key(text))
}

fn key(text: &str) -> Option<(&str, &str)> {
    let rest = text.trim_start_matches(is_key_character);
    let key = &text[..text.len() - rest.len()];
    let rest = rest.trim_start_matches(is_space).strip_prefix('=')?;
    // `KEY:=value` is from a Makefile, and `KEY: =value` is YAML.
    (key.starts_with(is_key_letter) && !key.ends_with(':')).then_some((key, rest))
}

/// The value at the beginning of `source`, and the text after its last line.
fn value<'a>(
    line: usize,
    source: &'a str,
    expansion: Option<Expansion<'_>>,
) -> Result<(Entry, &'a str), &'static str> {
    let start = source.trim_start_matches(is_space);
    let Some(quote) = start.chars().next().filter(|c| QUOTES.contains(c)) else {
        let (source, after) = split_line(source);
        return Ok((unquoted(line, source, expansion)?, after));
    };
    let inside = &start[1..];
    let (end, after) = closing_quote(inside, quote)
        .and_then(|end| Some((end, skip_comment(&inside[end + 1..])?)))
        .ok_or("the closing quote is missing or is followed by other text")?;
    Ok((quoted(line, quote, &inside[..end], expansion)?, after))
}

fn closing_quote(inside: &str, quote: char) -> Option<usize> {
    let mut characters = inside.char_indices();
    while let Some((at, c)) = characters.next() {
        if quote == '\'' && inside[at..].starts_with(SHELL_APOSTROPHE) {
            characters.nth(SHELL_APOSTROPHE.len() - 2);
        } else if quote == '"' && c == '\\' {
            characters.next();
        } else if c == quote {
            return Some(at);
        }
    }
    None
}

fn with_apostrophes(raw: &str) -> Zeroizing<String> {
    let mut value = Zeroizing::new(String::with_capacity(raw.len()));
    for (number, part) in raw.split(SHELL_APOSTROPHE).enumerate() {
        value.extend([if number == 0 { "" } else { "'" }, part]);
    }
    value
}

fn quoted(
    line: usize,
    quote: char,
    raw: &str,
    expansion: Option<Expansion<'_>>,
) -> Result<Entry, &'static str> {
    let (value, note) = match quote {
        '"' => interpret(raw, unescape, expansion)?,
        '`' => (verbatim(raw), Some("Commands are not expanded.")),
        _ => (with_apostrophes(raw), None),
    };
    let spans = format!(
        "The value spans {} lines, which are joined with line feeds.",
        raw.split('\n').count()
    );
    let warnings = [
        (quote == '"' && unescape(raw).len() != raw.len(), ESCAPES),
        (raw.contains('\n'), spans.as_str()),
        (note.is_some(), note.unwrap_or_default()),
        (has_invisible_character(raw), INVISIBLE),
    ];
    Ok(Entry::new(line, value, &warnings))
}

fn unquoted(
    line: usize,
    source: &str,
    expansion: Option<Expansion<'_>>,
) -> Result<Entry, &'static str> {
    let mut signs = source.match_indices('#').map(|(at, _)| at);
    let comment = signs.find(|at| source[..*at].ends_with(is_space));
    let raw = source[..comment.unwrap_or(source.len())].trim_matches(is_space);
    let decode = if expansion.is_some() { unescape_dollars } else { verbatim };
    let (value, note) = interpret(raw, decode, expansion)?;
    let warnings = [
        (note.is_some(), note.unwrap_or_default()),
        (comment.is_some(), COMMENT),
        (raw.contains('#'), "The # is part of the value."),
        (has_typographic_quote(raw), TYPOGRAPHIC),
        (has_shell_syntax(raw), "The whole rest of the line is the value."),
        (has_invisible_character(raw), INVISIBLE),
    ];
    Ok(Entry::new(line, value, &warnings))
}

/// The value of text that can contain references, and a warning about them.
fn interpret(
    raw: &str,
    decode: fn(&str) -> Zeroizing<String>,
    expansion: Option<Expansion<'_>>,
) -> Result<(Zeroizing<String>, Option<&'static str>), &'static str> {
    const NOT_EXPANDED: &str = "Variables and commands are not expanded. To expand variables, \
                                specify --expand, or select Expand variables in the console.";
    match expansion {
        Some(expansion) => expansion.apply(raw, decode),
        None => Ok((decode(raw), has_expansion(raw).then_some(NOT_EXPANDED))),
    }
}

fn verbatim(text: &str) -> Zeroizing<String> {
    Zeroizing::new(text.to_owned())
}

fn unescape_dollars(raw: &str) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(raw.len()));
    for (at, part) in raw.split("\\$").enumerate() {
        text.extend([if at == 0 { "" } else { "$" }, part]);
    }
    text
}

fn unescape(mut rest: &str) -> Zeroizing<String> {
    let mut text = Zeroizing::new(String::with_capacity(rest.len()));
    while let Some((plain, escaped)) = rest.split_once('\\') {
        let (character, length) = match escaped.chars().next() {
            Some('n') => ('\n', 1),
            Some('r') => ('\r', 1),
            Some('t') => ('\t', 1),
            Some(same @ ('"' | '\\' | '$')) => (same, 1),
            _ => ('\\', 0),
        };
        text.push_str(plain);
        text.push(character);
        rest = &escaped[length..];
    }
    text.push_str(rest);
    text
}

fn has_expansion(raw: &str) -> bool {
    let begins_name = |c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '{' | '(');
    raw.match_indices('$')
        .any(|(at, _)| !raw[..at].ends_with('\\') && raw[at + 1..].starts_with(begins_name))
}

/// Whether the value looks like `==`, a second statement, or a line that is continued.
fn has_shell_syntax(raw: &str) -> bool {
    let is_statement = |word: &str| {
        let rest = word.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
        word.starts_with(';') || rest.len() < word.len() && rest.starts_with('=')
    };
    raw.starts_with('=')
        || raw.ends_with([';', '\\'])
        || raw.split(is_space).skip(1).any(is_statement)
}
