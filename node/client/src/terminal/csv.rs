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

/// A leading apostrophe keeps a spreadsheet from evaluating the cell as a formula.
fn cell(text: &str) -> String {
    let trimmed = text.trim_start_matches(|c: char| c.is_whitespace() || c == BYTE_ORDER_MARK);
    let is_formula =
        text.starts_with(['\t', '\r', '\n']) || trimmed.starts_with(['=', '+', '-', '@']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}
