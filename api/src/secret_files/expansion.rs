//! Replaces references such as `${NAME}` in a dotenv value with the values of earlier keys of the same file.
//!
//! Errors do not name the reference, because it may be a part of a password that contains a dollar sign.

use zeroize::Zeroizing;

use super::entry::Entries;

/// Most bytes that the references of one file insert. Each line could otherwise double the size.
pub(super) const INSERTED_BYTES_MAX: usize = 1 << 20;

const TOO_LARGE: &str =
    "the variables of the file expand to more than 1 MiB; write the large values without variables";
const UNDEFINED: &str = "the value refers to a variable that no earlier line sets; set it above this line, \
                         give a default as in ${NAME:-default}, or enclose the value in single quotes";
const UNSUPPORTED: &str = "only ${NAME}, ${NAME:-default} and ${NAME-default} can be expanded, and they \
                           cannot be nested; to keep the text, enclose the value in single quotes";
const KEPT: &str =
    "A $ is kept, because no earlier line sets the name after it. Commands are not expanded.";
const BARE: &str = "A variable without braces was expanded.";

pub(super) struct Expansion<'a> {
    pub(super) earlier: &'a Entries,
    /// The bytes that the rest of the file may insert.
    pub(super) room: &'a mut usize,
}

enum Part<'a> {
    /// Text of the file, which still has its escapes.
    Source(&'a str),
    Inserted(&'a str),
}

impl Expansion<'_> {
    /// The value and its warning. `decode` converts the escapes of the file, and never makes a text longer.
    pub(super) fn apply(
        self,
        raw: &str,
        decode: fn(&str) -> Zeroizing<String>,
    ) -> Result<(Zeroizing<String>, Option<&'static str>), &'static str> {
        let mut inserted = 0_usize;
        split(raw, self.earlier, |part| {
            if let Part::Inserted(text) = part {
                inserted = inserted.saturating_add(text.len());
            }
        })?;
        *self.room = self.room.checked_sub(inserted).ok_or(TOO_LARGE)?;
        let mut value = Zeroizing::new(String::with_capacity(raw.len() + inserted));
        let warning = split(raw, self.earlier, |part| match part {
            Part::Source(text) => value.push_str(&decode(text)),
            Part::Inserted(text) => value.push_str(text),
        })?;
        Ok((value, warning))
    }
}

/// Passes the parts of a value to `out`, and returns its warning.
fn split<'a>(
    raw: &'a str,
    earlier: &'a Entries,
    mut out: impl FnMut(Part<'a>),
) -> Result<Option<&'static str>, &'static str> {
    let (mut start, mut warning) = (0, None);
    for (at, _) in raw.match_indices('$') {
        let backslashes = at - raw[..at].trim_end_matches('\\').len();
        if at < start || backslashes % 2 == 1 {
            continue;
        }
        let rest = &raw[at + 1..];
        let (part, after) = if let Some(inside) = rest.strip_prefix('{') {
            let (reference, after) = inside.split_once('}').ok_or(UNSUPPORTED)?;
            (resolve(reference, earlier)?, after)
        } else {
            let (name, after) = split_name(rest);
            let Some(entry) = earlier.get(name) else {
                if !name.is_empty() || rest.starts_with('(') {
                    warning = Some(KEPT);
                }
                continue;
            };
            warning = warning.or(Some(BARE));
            (Part::Inserted(&entry.value), after)
        };
        out(Part::Source(&raw[start..at]));
        out(part);
        start = raw.len() - after.len();
    }
    out(Part::Source(&raw[start..]));
    Ok(warning)
}

/// `reference` is the text between the braces.
fn resolve<'a>(reference: &'a str, earlier: &'a Entries) -> Result<Part<'a>, &'static str> {
    if let Some(entry) = earlier.get(reference) {
        return Ok(Part::Inserted(&entry.value));
    }
    let (name, operator) = split_name(reference);
    if name.is_empty() || operator.contains('$') {
        return Err(UNSUPPORTED);
    }
    let value = earlier.get(name).map(|entry| entry.value.as_str());
    if let Some(default) = operator.strip_prefix(":-") {
        Ok(value.filter(|value| !value.is_empty()).map_or(Part::Source(default), Part::Inserted))
    } else if let Some(default) = operator.strip_prefix('-') {
        Ok(value.map_or(Part::Source(default), Part::Inserted))
    } else {
        Err(if operator.is_empty() { UNDEFINED } else { UNSUPPORTED })
    }
}

/// The name at the beginning of a text, as a shell reads it, and the rest.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    let rest = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_');
    text.split_at(text.len() - rest.len())
}
