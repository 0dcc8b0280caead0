//! Finds the actual location of some YAML syntax errors, which the parser reports only lines later.

use conclave_domain::types::text::SourceLocation;

/// The location of the first token at or after the character index `index`, skipping comments. Used
/// for a key without a colon, which the parser notices only after the key.
pub(super) fn next_token_location(text: &str, index: usize) -> Option<SourceLocation> {
    let mut location = SourceLocation { line: 1, column: 1 };
    let mut is_comment = false;
    for (at, c) in text.chars().enumerate() {
        is_comment = match c {
            '\n' => false,
            '#' => is_comment || at >= index,
            _ => is_comment,
        };
        if at >= index && !is_comment && !c.is_whitespace() {
            return Some(location);
        }
        if c == '\n' {
            location = SourceLocation { line: location.line.saturating_add(1), column: 1 };
        } else {
            location.column = location.column.saturating_add(1);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_token_location_skips_comments_and_blank_lines() {
        let text = "é: a # b\n\n # c\n  d\n";
        assert_eq!(next_token_location(text, 4), Some(SourceLocation { line: 4, column: 3 }));
        assert_eq!(next_token_location(text, 3), Some(SourceLocation { line: 1, column: 4 }));
        assert_eq!(next_token_location(text, 18), None);
    }
}
