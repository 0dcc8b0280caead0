//! Decodes a file, and passes it to the parser of its format.

use std::borrow::Cow;

use conclave_api_types::folders::FileFormat;
use conclave_domain::types::text;
use zeroize::{Zeroize as _, Zeroizing};

use super::entry::{Entries, FileError};
use super::{dotenv, json, yaml};

const NAME_CHARS_MAX: usize = 200;
const NOT_TEXT: &str = "the file is not valid UTF-8 text; save it as UTF-8";

/// The format that a file's extension selects.
pub(crate) fn format_of(file: &str) -> FileFormat {
    match file.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase()).as_deref() {
        Some("json") => FileFormat::Json,
        Some("yml" | "yaml") => FileFormat::Yaml,
        _ => FileFormat::Dotenv,
    }
}

/// The beginning of an error message about a line of a file.
pub(crate) fn location(file: &str, line: usize) -> String {
    let shown = file.chars().take(NAME_CHARS_MAX).map(|c| if c.is_control() { '?' } else { c });
    format!("{}, line {line}", shown.collect::<String>())
}

/// The entries of a file, of which there is at least one, or the message for its first error.
pub(crate) fn read(
    file: &str,
    format: FileFormat,
    expands: bool,
    bytes: &[u8],
) -> Result<Entries, String> {
    if expands && format != FileFormat::Dotenv {
        let (name, _) = describe(format);
        return Err(format!(
            "variables can be expanded only in dotenv files, but the file is read as {name}; import it \
             without expanding them"
        ));
    }
    let entries = decode(bytes).and_then(|text| parse(format, expands, &text));
    entries.map_err(|error| format!("{}: {}", location(file, error.line), error.message))
}

/// The text, with `\n` for every line break.
fn decode(bytes: &[u8]) -> Result<Zeroizing<String>, FileError> {
    let decoded = text::decode(bytes)
        .map_err(|error| FileError::new(error.location.line as usize, NOT_TEXT))?;
    let mut text = Zeroizing::new(String::with_capacity(decoded.len()));
    for (at, part) in decoded.split('\r').enumerate() {
        if at > 0 && !part.starts_with('\n') {
            text.push('\n');
        }
        text.push_str(part);
    }
    if let Cow::Owned(mut copy) = decoded {
        copy.zeroize();
    }
    // The YAML library would take it for the end of the file.
    if let Some((before, _)) = text.split_once('\0') {
        return Err(FileError::new(1 + before.matches('\n').count(), NOT_TEXT));
    }
    Ok(text)
}

fn parse(format: FileFormat, expands: bool, text: &str) -> Result<Entries, FileError> {
    let parsed = match format {
        FileFormat::Dotenv => dotenv::parse(text, expands),
        FileFormat::Json => json::parse(text),
        FileFormat::Yaml => yaml::parse(text),
    };
    let entries = parsed.map_err(|error| {
        let Some(other) = apparent_format(text).filter(|other| *other != format) else {
            return error;
        };
        let (expected, _) = describe(format);
        let (found, extension) = describe(other);
        let message = format!(
            "{}; the file was read as {expected} but looks like {found}, so change its extension \
             to {extension} or specify the format",
            error.message
        );
        FileError::new(error.line, message)
    })?;
    if entries.is_empty() {
        return Err(FileError::new(1, "the file contains no keys"));
    }
    Ok(entries)
}

/// Judges by the first line that is not a comment. This only explains an error, and never selects a parser.
fn apparent_format(text: &str) -> Option<FileFormat> {
    let line =
        text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
    if line.starts_with('{') {
        Some(FileFormat::Json)
    } else if dotenv::assignment(line).is_some() {
        Some(FileFormat::Dotenv)
    } else {
        let has_key = line.split_whitespace().next().is_some_and(|word| word.ends_with(':'));
        (line == "---" || has_key).then_some(FileFormat::Yaml)
    }
}

const fn describe(format: FileFormat) -> (&'static str, &'static str) {
    match format {
        FileFormat::Dotenv => ("dotenv", ".env"),
        FileFormat::Json => ("JSON", ".json"),
        FileFormat::Yaml => ("YAML", ".yml"),
    }
}
