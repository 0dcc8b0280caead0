//! Writes CSV (RFC 4180) for spreadsheets, by the same rule as the console's `lib/csv.js`.

use std::io::{IsTerminal, stdout};

use conclave_common::exit::Failure;
use conclave_common::text::Text;

use super::output::{print, print_bytes};

/// Excel needs it to detect UTF-8.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Writes rows to standard output. On a terminal, control characters are escaped.
pub(crate) fn print_csv(rows: &[Vec<String>]) -> Result<(), Failure> {
    let lines =
        rows.iter().map(|row| row.iter().map(|one| cell(one)).collect::<Vec<_>>().join(","));
    if stdout().is_terminal() {
        return print(Text::lines(lines));
    }
    let mut document = String::from(BYTE_ORDER_MARK);
    document.extend(lines.map(|line| line + "\r\n"));
    print_bytes(document.as_bytes())
}

/// An apostrophe keeps a spreadsheet from evaluating text as a formula. One that expects another delimiter ignores the
/// quotes, and so begins a cell after each semicolon, tab and line break.
fn cell(text: &str) -> String {
    let is_blank = |c: char| c.is_whitespace() || [BYTE_ORDER_MARK, '"'].contains(&c);
    let mut cell = String::from('"');
    for (number, part) in text.split_inclusive([';', '\t', '\r', '\n']).enumerate() {
        if part.trim_start_matches(is_blank).starts_with(['=', '+', '-', '@'])
            || number == 0 && part.starts_with(['\t', '\r', '\n'])
        {
            cell.push('\'');
        }
        cell.push_str(&part.replace('"', "\"\""));
    }
    cell + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_delimiter_makes_a_formula_of_text() {
        for (text, written) in [
            (" =1", "' =1"),
            ("a;=1", "a;'=1"),
            ("a\n\"@b", "a\n'\"\"@b"),
            ("\tx", "'\tx"),
            ("a-b; c", "a-b; c"),
        ] {
            assert_eq!(cell(text), format!("\"{written}\""));
        }
    }
}
