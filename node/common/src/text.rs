//! Text for a terminal or a log, in which values cannot add lines or send escape sequences.
//!
//! Ids, login names and messages of servers can contain any character. A string therefore always becomes a single
//! line, with its control characters escaped; only code that builds a [`Text`] from several lines adds a line break.

use std::fmt::{self, Write as _};

use zeroize::Zeroizing;

/// Lines of text without control characters. They are wiped on drop, because some results contain keys.
#[derive(Default)]
pub struct Text(Vec<Zeroizing<String>>);

impl Text {
    /// A single line.
    pub fn line(line: impl fmt::Display) -> Self {
        Self(vec![escape(&Zeroizing::new(line.to_string()), |_| false)])
    }

    /// One line for each item.
    pub fn lines(lines: impl IntoIterator<Item = impl fmt::Display>) -> Self {
        lines.into_iter().map(Self::line).collect()
    }

    /// A document that keeps its line breaks and tabs. Use it only for fixed text, and for formats that quote the
    /// values in them, such as JSON, YAML and PEM.
    pub fn document(document: &str) -> Self {
        Self(document.lines().map(|line| escape(line, |character| character == '\t')).collect())
    }

    /// Rows with aligned columns.
    pub fn table(rows: &[Vec<String>]) -> Self {
        let escape_row =
            |row: &Vec<String>| row.iter().map(|cell| escape(cell, |_| false)).collect();
        let rows: Vec<Vec<Zeroizing<String>>> = rows.iter().map(escape_row).collect();
        let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            let cells = rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..columns).map(width).collect();
        let align = |row: &Vec<Zeroizing<String>>| {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line.push_str(cell);
                line.extend(std::iter::repeat_n(' ', width - cell.chars().count() + 2));
            }
            line.truncate(line.trim_end().len());
            Zeroizing::new(line)
        };
        Self(rows.iter().map(align).collect())
    }

    /// This text, followed by the lines of another one.
    #[must_use]
    pub fn then(mut self, next: impl Into<Self>) -> Self {
        self.0.extend(next.into().0);
        self
    }

    /// Whether there is nothing to print.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|line| line.is_empty())
    }
}

impl From<&str> for Text {
    fn from(line: &str) -> Self {
        Self::line(line)
    }
}

impl From<String> for Text {
    fn from(line: String) -> Self {
        Self::line(line)
    }
}

impl From<fmt::Arguments<'_>> for Text {
    fn from(line: fmt::Arguments<'_>) -> Self {
        Self::line(line)
    }
}

impl FromIterator<Self> for Text {
    fn from_iter<I: IntoIterator<Item = Self>>(texts: I) -> Self {
        Self(texts.into_iter().flat_map(|text| text.0).collect())
    }
}

/// Without a line break at the end.
impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self.0.iter();
        lines.next().map_or(Ok(()), |first| f.write_str(first))?;
        lines.try_for_each(|line| write!(f, "\n{}", line.as_str()))
    }
}

/// Quotes an argument of a suggested command, so that it is safe to paste into a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/_.:@-".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Uses the escapes of JSON and YAML, so that a document of either format keeps its meaning.
fn escape(text: &str, is_kept: fn(char) -> bool) -> Zeroizing<String> {
    let mut escaped = Zeroizing::new(String::with_capacity(text.len()));
    for character in text.chars() {
        match character {
            _ if !is_control(character) || is_kept(character) => escaped.push(character),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ => {
                let _infallible = write!(escaped, "\\u{:04x}", u32::from(character));
            }
        }
    }
    escaped
}

/// Includes Unicode's line separators, and the characters that change the direction of the text after them.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const HOSTILE: &str = "a\nb\r\t\u{1b}[2K\u{7f}\u{9b}\u{2028}\u{202e}é";
    const ESCAPED: &str = "a\\nb\\r\\t\\u001b[2K\\u007f\\u009b\\u2028\\u202eé";

    #[test]
    fn value_stays_on_its_line() {
        assert_eq!(Text::lines([HOSTILE, "x"]).to_string(), format!("{ESCAPED}\nx"));
    }

    #[test]
    fn columns_are_aligned_after_escaping() {
        let rows = [["a\n", "1"], ["b", "2"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(Text::table(&rows).to_string(), "a\\n  1\nb    2");
    }

    #[test]
    fn json_document_keeps_its_lines_and_its_meaning() {
        let value = json!({ "id": HOSTILE });
        let shown = Text::document(&format!("{value:#}")).to_string();
        assert_eq!(shown, format!("{{\n  \"id\": \"{ESCAPED}\"\n}}"));
        assert_eq!(serde_json::from_str::<Value>(&shown).unwrap(), value);
    }
}
