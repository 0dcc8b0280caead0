//! Writes keys and values as dotenv or JSON. Each buffer is allocated in full size, since growing would leave copies
//! of the values in memory that is not wiped.

use std::collections::BTreeMap;

use zeroize::Zeroizing;

use super::quoting::{Quoting, is_portable_key};

/// The formats that can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExportFormat {
    Dotenv,
    Json,
}

pub(crate) struct Written<'a> {
    pub(crate) text: Zeroizing<String>,
    /// The keys whose values a shell would change or execute.
    pub(crate) unsafe_in_shell: Vec<&'a str>,
}

/// The keys that the format cannot represent, by cause.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unwritable<'a> {
    pub(crate) not_text: Vec<&'a str>,
    pub(crate) invalid_name: Vec<&'a str>,
    pub(crate) no_quoting: Vec<&'a str>,
}

pub(crate) fn write<'a>(
    format: ExportFormat,
    values: impl IntoIterator<Item = (&'a str, &'a [u8])>,
) -> Result<Written<'a>, Unwritable<'a>> {
    let (mut texts, mut lines, mut refused) = (BTreeMap::new(), Vec::new(), Unwritable::default());
    for (key, value) in values {
        let Ok(value) = str::from_utf8(value) else {
            refused.not_text.push(key);
            continue;
        };
        if format == ExportFormat::Json {
            texts.insert(key, value);
        } else if !is_portable_key(key) {
            refused.invalid_name.push(key);
        } else if let Some(quoting) = Quoting::of(value) {
            lines.push((key, quoting, value));
        } else {
            refused.no_quoting.push(key);
        }
    }
    if refused != Unwritable::default() {
        return Err(refused);
    }
    Ok(match format {
        ExportFormat::Dotenv => dotenv(&lines),
        ExportFormat::Json => Written { text: json(&texts), unsafe_in_shell: Vec::new() },
    })
}

fn dotenv<'a>(lines: &[(&'a str, Quoting, &str)]) -> Written<'a> {
    let sizes =
        lines.iter().map(|(key, _, value)| key.len() + value.len() + value.matches('\r').count());
    let mut text = Zeroizing::new(String::with_capacity(sizes.sum::<usize>() + 4 * lines.len()));
    let mut unsafe_in_shell = Vec::new();
    for &(key, quoting, value) in lines {
        text.extend([key, "=", quoting.quote()]);
        for (at, part) in value.split('\r').enumerate() {
            text.extend([if at == 0 { "" } else { "\\r" }, part]);
        }
        text.extend([quoting.quote(), "\n"]);
        if !quoting.suits_shell(value) {
            unsafe_in_shell.push(key);
        }
    }
    Written { text, unsafe_in_shell }
}

fn json(values: &BTreeMap<&str, &str>) -> Zeroizing<String> {
    // An escape has at most six characters, and each string has at most six more around it.
    let size = |text: &str| text.len() + 5 * text.matches(needs_escape).count() + 6;
    let sizes = values.iter().map(|(key, value)| size(key) + size(value));
    let mut text = Zeroizing::new(String::with_capacity(sizes.sum::<usize>() + 4));
    text.push('{');
    for (at, (key, value)) in values.iter().enumerate() {
        text.push_str(if at == 0 { "\n  " } else { ",\n  " });
        push_json_string(&mut text, key);
        text.push_str(": ");
        push_json_string(&mut text, value);
    }
    text.push_str("\n}\n");
    text
}

/// This includes the control characters that JSON allows, because an export is often printed to a terminal.
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '"' | '\\')
}

fn push_json_string(text: &mut String, value: &str) {
    text.push('"');
    for c in value.chars() {
        match c {
            '"' | '\\' => text.extend(['\\', c]),
            '\n' => text.push_str("\\n"),
            '\r' => text.push_str("\\r"),
            '\t' => text.push_str("\\t"),
            _ if needs_escape(c) => {
                let digits = [u32::from(c) / 16, u32::from(c) % 16];
                text.push_str("\\u00");
                text.extend(digits.into_iter().filter_map(|digit| char::from_digit(digit, 16)));
            }
            _ => text.push(c),
        }
    }
    text.push('"');
}
