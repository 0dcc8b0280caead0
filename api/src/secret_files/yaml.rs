//! Parses a flat YAML mapping. Scalars keep their text, so `007`, `1.10` and `no` are not converted.

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span};
use zeroize::Zeroizing;

use super::entry::{
    self, COMMENT, ESCAPES, Entries, Entry, FileError, INVISIBLE, TYPOGRAPHIC,
    has_invisible_character, has_typographic_quote,
};

/// The library holds all tokens between two brackets in memory, at several hundred bytes each.
const PUNCTUATION_MAX: usize = 100_000;

const EXPECTED: &str = "expected KEY: value, with one key on each line";
const NESTED: &str =
    "nested values are not supported; enclose the value in quotes, or use keys such as db/password";
const SPECIAL: &str = "tags, anchors and aliases are not supported; enclose text that begins with !, & or * in quotes";

struct Scalar {
    text: Zeroizing<String>,
    style: ScalarStyle,
    is_tagged: bool,
    span: Span,
}

pub(super) fn parse(text: &str) -> Result<Entries, FileError> {
    check_size(text)?;
    let lines: Vec<&str> = text.split('\n').collect();
    let (mut entries, mut key) = (Entries::new(), None::<Scalar>);
    let (mut has_begun, mut is_in_mapping) = (false, false);
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| syntax_error(&error))?;
        let line = key.as_ref().map_or(span, |key| key.span).start.line();
        let refused = |message: &str| Err(FileError::new(line, message));
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                let text = Zeroizing::new(text.into_owned());
                if !is_in_mapping {
                    return refused(EXPECTED);
                }
                let is_tagged = tag.is_some();
                if anchor != 0
                    || tag.is_some_and(|tag| !tag.is_yaml_core_schema() || tag.suffix != "str")
                {
                    return refused(SPECIAL);
                }
                let scalar = Scalar { text, style, is_tagged, span };
                match key.take() {
                    Some(key) => entry::add(&mut entries, &key.text, value(line, scalar, &lines)?)?,
                    // The dotenv line `KEY=a: b` is also valid YAML.
                    None if style == ScalarStyle::Plain && scalar.text.contains('=') => {
                        return refused(EXPECTED);
                    }
                    None => key = Some(scalar),
                }
            }
            Event::MappingStart(..) | Event::SequenceStart(..) if is_in_mapping => {
                return refused(NESTED);
            }
            // Between braces, a comma in a value would begin another key.
            Event::MappingStart(0, None) if !rest_of_line(&lines, span).starts_with('{') => {
                is_in_mapping = true;
            }
            Event::MappingStart(..) | Event::SequenceStart(..) => return refused(EXPECTED),
            Event::Alias(_) => return refused(SPECIAL),
            Event::DocumentStart(_) if has_begun => {
                return refused("the file contains several YAML documents; remove the line ---");
            }
            Event::DocumentStart(_) => has_begun = true,
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentEnd
            | Event::MappingEnd
            | Event::SequenceEnd => {}
        }
    }
    Ok(entries)
}

fn check_size(text: &str) -> Result<(), FileError> {
    let mut marks = text.match_indices(|c: char| c.is_ascii_punctuation() || c == '\n');
    let Some((at, _)) = marks.nth(PUNCTUATION_MAX) else { return Ok(()) };
    Err(FileError::new(
        1 + text[..at].matches('\n').count(),
        format!(
            "a YAML file can have at most {PUNCTUATION_MAX} line breaks and punctuation characters; \
             split the file, or convert it to JSON"
        ),
    ))
}

fn syntax_error(error: &ScanError) -> FileError {
    // This message of the library quotes the first character of the value.
    let is_quoting = error.info().starts_with("unexpected character");
    let cause = if is_quoting { "unexpected character" } else { error.info() };
    let message =
        format!("the YAML is invalid ({cause}); enclose values with special characters in quotes");
    FileError::new(error.marker().line(), message)
}

/// The text from the beginning of a span to the end of that line.
fn rest_of_line<'a>(lines: &[&'a str], span: Span) -> &'a str {
    let line = lines.get(span.start.line().saturating_sub(1)).copied().unwrap_or_default();
    line.char_indices().nth(span.start.col()).map_or("", |(at, _)| &line[at..])
}

fn value(line: usize, scalar: Scalar, lines: &[&str]) -> Result<Entry, FileError> {
    let Scalar { text, style, is_tagged, span } = scalar;
    let is_plain = style == ScalarStyle::Plain;
    if is_plain && !is_tagged && matches!(text.as_str(), "~" | "null" | "Null" | "NULL") {
        let message =
            r#"the value is null; write "" for an empty value, or enclose the text in quotes"#;
        return Err(FileError::new(line, message));
    }
    let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
    let source =
        lines.get(span.start.line().saturating_sub(1)..span.end.line()).unwrap_or_default();
    let has_backslash = || source.iter().any(|line| line.contains('\\'));
    let warnings = [
        (is_plain && text.is_empty(), "The key has no value, so an empty value is stored."),
        (!is_block && source.len() > 1, "The lines of the value were joined."),
        (style == ScalarStyle::DoubleQuoted && has_backslash(), ESCAPES),
        (is_plain && rest_of_line(lines, Span::empty(span.end)).contains('#'), COMMENT),
        (is_plain && has_typographic_quote(&text), TYPOGRAPHIC),
        (has_invisible_character(&text), INVISIBLE),
    ];
    Ok(Entry::new(line, text, &warnings))
}
