//! Parses small YAML files (manifests and values) into a tree whose nodes know their line. Aliases and multiple
//! documents are not supported; all scalars remain text.

use saphyr_parser::{Event, Parser, ScalarStyle};
use zeroize::Zeroizing;

/// Maximum nesting; valid files need five levels.
const DEPTH_MAX: usize = 16;

/// A node of the tree.
pub(crate) struct YamlNode {
    /// Line of its first character, from 1.
    pub(crate) line: usize,
    /// Its value.
    pub(crate) value: YamlValue,
}

/// The value of a node.
pub(crate) enum YamlValue {
    /// Text.
    Scalar {
        /// The unescaped text.
        text: Zeroizing<String>,
        /// Whether it is null: empty, `~` or `null` without quotes.
        is_null: bool,
        /// Its tag without the leading `!` or `!!`, or an empty string.
        tag: String,
        /// Whether the text begins on the next line, after `|` or `>`.
        is_block: bool,
    },
    /// A list.
    List(Vec<YamlNode>),
    /// Key-value pairs in the order of the file.
    Map(Vec<(YamlNode, YamlNode)>),
}

/// A syntax error: its line and a message.
pub(crate) type YamlError = (usize, String);

impl YamlNode {
    /// The text of a scalar that is not null.
    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            YamlValue::Scalar { text, is_null: false, .. } => Some(text),
            YamlValue::Scalar { .. } | YamlValue::List(_) | YamlValue::Map(_) => None,
        }
    }
}

/// A list or mapping that is not complete yet; keys and values alternate in its children.
struct OpenCollection {
    line: usize,
    is_map: bool,
    children: Vec<YamlNode>,
}

/// Parses a document; returns `None` for an empty text.
pub(crate) fn parse(text: &str) -> Result<Option<YamlNode>, YamlError> {
    let mut open: Vec<OpenCollection> = Vec::new();
    let mut root = None;
    let mut documents = 0_u32;
    for event in Parser::new_from_str(text) {
        let (event, span) =
            event.map_err(|error| (error.marker().line(), error.info().to_owned()))?;
        let line = span.start.line();
        let done = match event {
            Event::Scalar(value, style, _, tag) => {
                let plain = style == ScalarStyle::Plain && tag.is_none();
                let is_null = plain && matches!(value.as_ref(), "" | "~" | "null");
                let tag = tag.map_or_default(|tag| tag.suffix.clone());
                let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
                let text = Zeroizing::new(value.into_owned());
                YamlNode { line, value: YamlValue::Scalar { text, is_null, tag, is_block } }
            }
            Event::SequenceStart(..) | Event::MappingStart(..) => {
                if open.len() >= DEPTH_MAX {
                    return Err((line, "nested too deeply".to_owned()));
                }
                let is_map = matches!(event, Event::MappingStart(..));
                open.push(OpenCollection { line, is_map, children: Vec::new() });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(OpenCollection { line, is_map, children: inside }) = open.pop() else {
                    continue;
                };
                let body =
                    if is_map { YamlValue::Map(pairs(inside)) } else { YamlValue::List(inside) };
                YamlNode { line, value: body }
            }
            Event::Alias(_) => return Err((line, "YAML aliases are not supported".to_owned())),
            Event::DocumentStart(_) => {
                documents += 1;
                if documents > 1 {
                    return Err((line, "only one YAML document is allowed".to_owned()));
                }
                continue;
            }
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => continue,
        };
        match open.last_mut() {
            Some(parent) => parent.children.push(done),
            None => root = Some(done),
        }
    }
    Ok(root)
}

fn pairs(flat: Vec<YamlNode>) -> Vec<(YamlNode, YamlNode)> {
    let mut flat = flat.into_iter();
    let mut pairs = Vec::with_capacity(flat.len() / 2);
    while let (Some(key), Some(value)) = (flat.next(), flat.next()) {
        pairs.push((key, value));
    }
    pairs
}
