//! Parses YAML text into a tree of nodes with tags and locations, independent of policies.
//!
//! An alias refers to the same node as its anchor, not to a copy, so the tree is never larger than
//! the text. Code that walks the tree must limit the nodes and bytes that it visits.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use conclave_domain::types::text::SourceLocation;
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, Tag};

use crate::error::{ParseRejection, PolicyError};
use crate::{limits, syntax_location};

/// Index of a node in a [`YamlTree`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct YamlNodeId(u32);

/// One node.
#[derive(Debug)]
pub(super) struct YamlNode<'t> {
    /// Where it starts, including its tag and anchor.
    pub(super) location: SourceLocation,
    /// Its tag as written, including `!`; standard tags such as `!!str` are left out.
    pub(super) tag: Option<String>,
    /// Its content.
    pub(super) value: YamlValue<'t>,
}

/// The content of a node.
#[derive(Debug)]
pub(super) enum YamlValue<'t> {
    /// Text.
    Scalar {
        /// The text, with escapes and folding resolved.
        text: Cow<'t, str>,
        /// Whether it is unquoted, so that its type is inferred.
        plain: bool,
        /// Whether it is unquoted and spans several lines.
        is_multiline: bool,
    },
    /// A list.
    Sequence(Vec<YamlNodeId>),
    /// Pairs in the order of the text.
    Mapping(Vec<(YamlNodeId, YamlNodeId)>),
}

/// A document.
#[derive(Debug)]
pub(super) struct YamlTree<'t> {
    nodes: Vec<YamlNode<'t>>,
    root: Option<YamlNodeId>,
    has_aliases: bool,
}

impl<'t> YamlTree<'t> {
    /// Parses a document. An empty one has no root.
    pub(super) fn read(text: &'t str) -> Result<Self, PolicyError> {
        if text.len() > limits::TEXT_BYTES_MAX {
            return Err(reject(ParseRejection::TooLong, SourceLocation { line: 1, column: 1 }));
        }
        TreeBuilder::new(text).run()
    }

    /// The root node, unless the document is empty.
    pub(super) fn root(&self) -> Option<YamlNodeId> {
        self.root
    }

    /// Whether the document has aliases.
    pub(super) fn has_aliases(&self) -> bool {
        self.has_aliases
    }

    /// Number of nodes, without aliases.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// A node.
    pub(super) fn node(&self, id: YamlNodeId) -> &YamlNode<'t> {
        &self.nodes[id.0 as usize]
    }
}

/// A sequence or mapping that is still being parsed.
struct OpenCollection {
    node: YamlNodeId,
    /// In a mapping, the key whose value comes next.
    key: Option<YamlNodeId>,
}

struct TreeBuilder<'t> {
    text: &'t str,
    tree: YamlTree<'t>,
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, YamlNodeId>,
    anchor_names: HashSet<&'t str>,
    /// A character index and the corresponding byte index; only moves forward.
    cursor: (usize, usize),
    documents: usize,
    /// The length of all tags. A `%TAG` directive lets many short tags stand for long ones.
    tag_bytes: usize,
}

impl<'t> TreeBuilder<'t> {
    fn new(text: &'t str) -> Self {
        Self {
            text,
            tree: YamlTree { nodes: Vec::new(), root: None, has_aliases: false },
            open: Vec::new(),
            anchors: HashMap::new(),
            anchor_names: HashSet::new(),
            cursor: (0, 0),
            documents: 0,
            tag_bytes: 0,
        }
    }

    fn run(mut self) -> Result<YamlTree<'t>, PolicyError> {
        let mut parser = Parser::new_from_str(self.text);
        let mut read = 0;
        while let Some(next) = parser.next_event() {
            let (event, span) =
                next.map_err(|error| self.with_precise_location(syntax_error(&error), read))?;
            read = span.end.index();
            self.handle_event(event, span)?;
        }
        Ok(self.tree)
    }

    /// Moves a syntax error to where the text has to be fixed. The first `read` characters are
    /// valid.
    fn with_precise_location(&self, error: PolicyError, read: usize) -> PolicyError {
        let PolicyError::Syntax { message, location: place } = error else { return error };
        let enclosing = |is_it: fn(&YamlValue<'t>) -> bool| {
            let mut nodes =
                self.open.iter().rev().map(|open| &self.tree.nodes[open.node.0 as usize]);
            nodes.find(|node| is_it(&node.value)).map(|node| node.location)
        };
        let mend = match message.rsplit_once(" while ") {
            Some((_, "scanning a simple key")) => {
                syntax_location::next_token_location(self.text, read)
            }
            Some((_, "parsing a flow sequence")) => {
                enclosing(|body| matches!(body, YamlValue::Sequence(_)))
            }
            Some((_, "parsing a flow mapping")) => {
                enclosing(|body| matches!(body, YamlValue::Mapping(_)))
            }
            _ => None,
        };
        PolicyError::Syntax { message, location: mend.unwrap_or(place) }
    }

    fn handle_event(&mut self, event: Event<'t>, span: Span) -> Result<(), PolicyError> {
        let location = source_location(&span.start);
        match event {
            Event::Nothing | Event::StreamStart | Event::StreamEnd | Event::DocumentEnd => Ok(()),
            Event::DocumentStart(_) => {
                self.documents += 1;
                if self.documents > 1 {
                    return Err(reject(ParseRejection::SecondDocument, location));
                }
                Ok(())
            }
            Event::Scalar(text, style, anchor, tag) => {
                if text.len() > limits::SCALAR_BYTES_MAX {
                    return Err(reject(ParseRejection::ScalarTooLong, location));
                }
                let (tag, forced) = tag_text(tag.as_deref());
                let plain = style == ScalarStyle::Plain && !forced;
                // An unquoted scalar differs from its source only if it was folded.
                let broken = plain
                    && span.start.line() != span.end.line()
                    && !self.source(&span).ends_with(text.as_ref());
                let node = self.add(
                    location,
                    tag,
                    YamlValue::Scalar { text, plain, is_multiline: broken },
                )?;
                self.anchor(anchor, node, &span)?;
                self.attach(node);
                Ok(())
            }
            Event::SequenceStart(anchor, tag) => {
                let (tag, _) = tag_text(tag.as_deref());
                self.open(location, tag, YamlValue::Sequence(Vec::new()), anchor, &span)
            }
            Event::MappingStart(anchor, tag) => {
                let (tag, _) = tag_text(tag.as_deref());
                self.open(location, tag, YamlValue::Mapping(Vec::new()), anchor, &span)
            }
            Event::SequenceEnd | Event::MappingEnd => {
                self.open.pop();
                Ok(())
            }
            Event::Alias(anchor) => {
                let Some(&node) = self.anchors.get(&anchor) else {
                    // The parser has already rejected unknown anchors.
                    return Err(reject(ParseRejection::RecursiveAlias(String::new()), location));
                };
                if self.open.iter().any(|open| open.node == node) {
                    let name = self.anchor_name(&span, '*').to_owned();
                    return Err(reject(ParseRejection::RecursiveAlias(name), location));
                }
                self.tree.has_aliases = true;
                self.attach(node);
                Ok(())
            }
        }
    }

    fn open(
        &mut self,
        location: SourceLocation,
        tag: Option<String>,
        body: YamlValue<'t>,
        anchor: usize,
        span: &Span,
    ) -> Result<(), PolicyError> {
        if self.open.len() >= limits::DEPTH_MAX {
            return Err(reject(ParseRejection::TooDeep, location));
        }
        let node = self.add(location, tag, body)?;
        self.anchor(anchor, node, span)?;
        self.attach(node);
        self.open.push(OpenCollection { node, key: None });
        Ok(())
    }

    fn add(
        &mut self,
        location: SourceLocation,
        tag: Option<String>,
        body: YamlValue<'t>,
    ) -> Result<YamlNodeId, PolicyError> {
        if tag.as_ref().is_some_and(|tag| tag.len() > limits::SCALAR_BYTES_MAX) {
            return Err(reject(ParseRejection::ScalarTooLong, location));
        }
        self.tag_bytes += tag.as_ref().map_or(0, String::len);
        if self.tag_bytes > limits::TEXT_BYTES_MAX {
            return Err(reject(ParseRejection::ExpandsTooMuch, location));
        }
        match u32::try_from(self.tree.nodes.len()) {
            Ok(index) if self.tree.nodes.len() < limits::NODES_MAX => {
                self.tree.nodes.push(YamlNode { location, tag, value: body });
                Ok(YamlNodeId(index))
            }
            _ => Err(reject(ParseRejection::TooManyNodes, location)),
        }
    }

    fn anchor(&mut self, anchor: usize, node: YamlNodeId, span: &Span) -> Result<(), PolicyError> {
        if anchor == 0 {
            return Ok(());
        }
        let name = self.anchor_name(span, '&');
        if !name.is_empty() && !self.anchor_names.insert(name) {
            let rejection = ParseRejection::DuplicateAnchor(name.to_owned());
            return Err(reject(rejection, source_location(&span.start)));
        }
        self.anchors.insert(anchor, node);
        Ok(())
    }

    /// Adds a node to the innermost open collection, or makes it the root.
    fn attach(&mut self, node: YamlNodeId) {
        let Some(open) = self.open.last_mut() else {
            self.tree.root = Some(node);
            return;
        };
        match &mut self.tree.nodes[open.node.0 as usize].value {
            YamlValue::Sequence(items) => items.push(node),
            YamlValue::Mapping(pairs) => match open.key.take() {
                None => open.key = Some(node),
                Some(key) => pairs.push((key, node)),
            },
            YamlValue::Scalar { .. } => {}
        }
    }

    /// The source text of a span. Must be called in the order of the text.
    fn source(&mut self, span: &Span) -> &'t str {
        let start = self.byte_index(self.cursor, span.start.index());
        self.cursor = start;
        let end = self.byte_index(start, span.end.index());
        &self.text[start.1..end.1]
    }

    /// Advances from a character index and its byte index to a later character index.
    fn byte_index(&self, from: (usize, usize), to_chars: usize) -> (usize, usize) {
        let steps = to_chars.saturating_sub(from.0);
        let bytes = self.text[from.1..].chars().take(steps).map(char::len_utf8).sum::<usize>();
        (from.0 + steps, from.1 + bytes)
    }

    /// The name of an anchor (`&`) or alias (`*`) at `span`. The parser's events contain only
    /// numbers, so the name is read from the text.
    fn anchor_name(&mut self, span: &Span, sigil: char) -> &'t str {
        let mut rest = self.source(span);
        if rest.starts_with('!') {
            let tag_end = rest.find(char::is_whitespace).unwrap_or(rest.len());
            rest = rest[tag_end..].trim_start();
        }
        rest.strip_prefix(sigil).map_or("", |name| {
            let end = name
                .find(|c: char| c.is_whitespace() || matches!(c, ',' | '[' | ']' | '{' | '}'))
                .unwrap_or(name.len());
            &name[..end]
        })
    }
}

/// The tag to store, and whether it makes an unquoted scalar a string.
fn tag_text(tag: Option<&Tag>) -> (Option<String>, bool) {
    match tag {
        None => (None, false),
        Some(tag) if tag.is_yaml_core_schema() => (None, tag.suffix == "str"),
        // The tag `!` alone marks a string.
        Some(tag) if tag.handle.is_empty() && tag.suffix == "!" => (None, true),
        Some(tag) if tag.handle == "!" => (Some(format!("!{}", tag.suffix)), false),
        Some(tag) => (Some(format!("{}{}", tag.handle, tag.suffix)), false),
    }
}

fn source_location(marker: &Marker) -> SourceLocation {
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    SourceLocation { line: number(marker.line()), column: number(marker.col()).saturating_add(1) }
}

pub(super) fn reject(rejection: ParseRejection, location: SourceLocation) -> PolicyError {
    PolicyError::Parse { rejection, location }
}

/// Converts a parser error to the wording of libyaml, which is easier to search for.
fn syntax_error(error: &ScanError) -> PolicyError {
    let info = error.info();
    let message = match info {
        // The second one occurs if the colon is missing in the last line.
        "simple key expect ':'" | "simple key expected" => {
            "could not find expected ':' while scanning a simple key".into()
        }
        // The second one occurs if a key follows the list.
        "while parsing a flow sequence, expected ',' or ']'"
        | "illegal placement of ':' indicator" => {
            "did not find expected ',' or ']' while parsing a flow sequence".into()
        }
        "the handle wasn't declared" => "found undefined tag handle while parsing a node".into(),
        "recursion limit exceeded" => {
            return reject(ParseRejection::TooDeep, source_location(error.marker()));
        }
        _ => match info.strip_prefix("while ").and_then(|rest| rest.split_once(", ")) {
            Some((context, problem)) => format!("{problem} while {context}"),
            None => info.to_owned(),
        },
    };
    PolicyError::Syntax { message, location: source_location(error.marker()) }
}
