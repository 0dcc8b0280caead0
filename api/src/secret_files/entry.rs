//! What the parsers of all formats return, and the checks that they share.

use std::collections::BTreeMap;

use conclave_domain::rules::kv::KEYS_MAX;
use zeroize::Zeroizing;

pub(super) const COMMENT: &str = "The text after # is treated as a comment.";
pub(super) const ESCAPES: &str = "Backslash escapes were converted.";
pub(super) const TYPOGRAPHIC: &str = "The typographic quotes are part of the value.";
pub(super) const INVISIBLE: &str = "The value contains an invisible character.";

/// The value of one key.
pub(crate) struct Entry {
    pub(crate) line: usize,
    pub(crate) value: Zeroizing<String>,
    pub(crate) warning: Option<String>,
}

impl Entry {
    /// Each warning comes with the condition under which it applies.
    pub(super) fn new(line: usize, value: Zeroizing<String>, warnings: &[(bool, &str)]) -> Self {
        let texts: Vec<&str> =
            warnings.iter().filter(|(applies, _)| *applies).map(|(_, text)| *text).collect();
        Self { line, value, warning: (!texts.is_empty()).then(|| texts.join(" ")) }
    }
}

/// The entries of a file, by key.
pub(crate) type Entries = BTreeMap<String, Entry>;

/// Why a file cannot be read.
pub(super) struct FileError {
    pub(super) line: usize,
    pub(super) message: String,
}

impl FileError {
    pub(super) fn new(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

pub(super) fn add(entries: &mut Entries, key: &str, mut entry: Entry) -> Result<(), FileError> {
    if let Some(Entry { line, .. }) = entries.get(key) {
        let message = format!("the key is already set on line {line}; remove one of the two");
        return Err(FileError::new(entry.line, message));
    }
    if entries.len() == KEYS_MAX {
        let message =
            format!("the file has more than {KEYS_MAX} keys; split it into several files");
        return Err(FileError::new(entry.line, message));
    }
    if key.trim() != key || has_invisible_character(key) {
        let others = entry.warning.map_or_default(|others| format!(" {others}"));
        entry.warning = Some(format!(
            "The key begins or ends with a space, or contains an invisible character.{others}"
        ));
    }
    entries.insert(key.to_owned(), entry);
    Ok(())
}

pub(super) fn has_typographic_quote(value: &str) -> bool {
    value.starts_with(['‘', '“', '„'])
}

/// Control characters, unusual spaces and formatting characters, which text gets when it is copied from a document.
pub(super) fn has_invisible_character(text: &str) -> bool {
    text.chars().filter(|c| !matches!(c, ' ' | '\t' | '\n')).any(|c| {
        c.is_control()
            || c.is_whitespace()
            || matches!(
                c,
                '\u{ad}'
                    | '\u{61c}'
                    | '\u{180e}'
                    | '\u{200b}'..='\u{200f}'
                    | '\u{202a}'..='\u{202e}'
                    | '\u{2060}'..='\u{206f}'
                    | '\u{feff}'
                    | '\u{fff9}'..='\u{fffb}'
                    | '\u{e0001}'..='\u{e007f}'
            )
    })
}
