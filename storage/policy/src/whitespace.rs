//! Explains errors whose cause is invisible: a tab, or a character that only looks like a space.

use conclave_domain::types::text::SourceLocation;

use crate::error::PolicyError;

/// Replaces an error if such a character stands where YAML needs a space, in the error's line or next to it. The parser
/// takes the character for text, and so reports its consequences.
pub(super) fn explain(text: &str, error: PolicyError) -> PolicyError {
    let Some(reported) = error.location() else { return error };
    let is_about_tab =
        matches!(&error, PolicyError::Syntax { message, .. } if message.contains("tab"));
    let lines = (1_u32..).zip(text.lines()).filter(|(_, line)| has_content(line));
    let (mut before, mut own, mut after) = (None, None, None);
    for line in lines {
        if line.0 > reported.line {
            after = Some(line);
            break;
        }
        *(if line.0 < reported.line { &mut before } else { &mut own }) = Some(line);
    }
    // The parser accepts some tabs, so one is blamed only for a syntax error.
    let with_tabs = matches!(error, PolicyError::Syntax { .. });
    let candidates = [own, before, after.filter(|_| is_about_tab)].into_iter().flatten();
    for (line, content) in candidates {
        if let Some((column, character)) = misplaced(content, with_tabs) {
            let message = format!(
                "line {line} has {} where YAML requires a space; replace it with {}",
                name(character),
                if character == '\t' { "spaces" } else { "an ordinary space" }
            );
            return PolicyError::Syntax { message, location: SourceLocation { line, column } };
        }
    }
    error
}

fn has_content(line: &str) -> bool {
    let content = line.trim_start_matches([' ', '\t']);
    !content.is_empty() && !content.starts_with('#')
}

/// The first one in the indentation, or after the dash, tag or key with which the line begins.
fn misplaced(line: &str, with_tabs: bool) -> Option<(u32, char)> {
    let (mut word, mut is_indentation) = (String::new(), true);
    for (column, character) in (1..).zip(line.chars()) {
        if !character.is_whitespace() {
            word.push(character);
            is_indentation = false;
            continue;
        }
        if !(word.is_empty() || word == "-" || word.starts_with('!') || word.ends_with(':')) {
            return None;
        }
        if !character.is_ascii() || (character == '\t' && is_indentation && with_tabs) {
            return Some((column, character));
        }
        word.clear();
    }
    None
}

fn name(character: char) -> String {
    let code = u32::from(character);
    match character {
        '\t' => "a tab".to_owned(),
        '\u{a0}' | '\u{2007}' | '\u{202f}' => format!("a no-break space (U+{code:04X})"),
        _ => format!("the whitespace character U+{code:04X}"),
    }
}
