//! Parses the syntax of ACL policies: version 1 of the HashiCorp Configuration Language (HCL), or JSON.
//!
//! Parsers for version 2 reject forms that are common in policies, such as a brace on its own line or a quoted
//! attribute name. JSON parsers drop repeated keys, which could hide a `deny`.

const DEPTH_MAX: usize = 32;
const INDENTATION: [char; 5] = [' ', '\t', '\r', '\x0b', '\x0c'];

pub(super) enum Node {
    /// A string, number or Boolean.
    Text(String),
    List(Vec<Node>),
    /// Names can repeat. The block `a "b" {}` is the member `a` with an object that has the member `b`.
    Object(Vec<(String, Node)>),
}

impl Node {
    /// The members of an object, or of all objects in a list; `None` if there is anything else.
    pub(super) fn members(&self) -> Option<Vec<&(String, Self)>> {
        match self {
            Self::Text(_) => None,
            Self::Object(members) => Some(members.iter().collect()),
            Self::List(items) => {
                Some(items.iter().map(Self::members).collect::<Option<Vec<_>>>()?.concat())
            }
        }
    }

    /// A text, or the texts of a list; `None` if there is anything else.
    pub(super) fn texts(&self) -> Option<Vec<&str>> {
        match self {
            Self::Text(text) => Some(vec![text.as_str()]),
            Self::Object(_) => None,
            Self::List(items) => {
                Some(items.iter().map(Self::texts).collect::<Option<Vec<_>>>()?.concat())
            }
        }
    }
}

pub(super) fn parse(text: &str) -> Result<Node, String> {
    let is_json = text.trim_start().starts_with('{');
    let mut parser = Parser { rest: text, is_json };
    if is_json {
        parser.eat('{');
    }
    match parser.object(is_json, 0) {
        Some(node) if parser.is_at_end() => Ok(node),
        _ => {
            let line = text[..text.len() - parser.rest.len()].matches('\n').count() + 1;
            Err(format!("unsupported syntax on line {line}"))
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
    is_json: bool,
}

impl Parser<'_> {
    fn skip_comments(&mut self) {
        loop {
            let rest = self.rest.trim_start();
            let block = rest.strip_prefix("/*").and_then(|inside| inside.split_once("*/"));
            if let Some((_, after)) = block {
                self.rest = after;
            } else if rest.starts_with('#') || rest.starts_with("//") {
                self.rest = rest.split_once('\n').map_or("", |(_, after)| after);
            } else {
                self.rest = rest;
                return;
            }
        }
    }

    fn is_at_end(&mut self) -> bool {
        self.skip_comments();
        self.rest.is_empty()
    }

    fn eat(&mut self, symbol: char) -> bool {
        self.skip_comments();
        let Some(rest) = self.rest.strip_prefix(symbol) else { return false };
        self.rest = rest;
        true
    }

    fn object(&mut self, has_braces: bool, depth: usize) -> Option<Node> {
        let mut members = Vec::new();
        loop {
            let is_complete = if has_braces { self.eat('}') } else { self.is_at_end() };
            if is_complete {
                return Some(Node::Object(members));
            }
            members.push(self.member(depth + 1)?);
            // Vault accepts JSON in which a comma is missing, but ignores the members after it.
            if !self.eat(',') && self.is_json && !self.rest.starts_with('}') {
                return None;
            }
        }
    }

    fn member(&mut self, depth: usize) -> Option<(String, Node)> {
        if depth > DEPTH_MAX {
            return None;
        }
        let name = self.text()?;
        let value = if self.eat('=') || self.eat(':') {
            self.value(depth)?
        } else if self.eat('{') {
            self.object(true, depth)?
        } else {
            Node::Object(vec![self.member(depth + 1)?])
        };
        Some((name, value))
    }

    fn value(&mut self, depth: usize) -> Option<Node> {
        if depth > DEPTH_MAX {
            return None;
        }
        if self.eat('{') {
            return self.object(true, depth);
        }
        if self.rest.starts_with("<<") {
            return self.heredoc().map(Node::Text);
        }
        if !self.eat('[') {
            return self.text().map(Node::Text);
        }
        let mut items = Vec::new();
        while !self.eat(']') {
            items.push(self.value(depth + 1)?);
            self.eat(',');
        }
        Some(Node::List(items))
    }

    /// The text keeps its indentation, because no attribute that decides access can span lines.
    fn heredoc(&mut self) -> Option<String> {
        let (opening, body) = self.rest.strip_prefix("<<")?.split_once('\n')?;
        let marker = opening.strip_prefix('-').unwrap_or(opening).trim_end_matches('\r');
        let mut start = 0;
        for line in body.split_inclusive('\n') {
            // In Vault, a line that is shorter than the opening, such as `END` after `<<-END`, is part of the text.
            if line.len() > opening.len()
                && line.trim_start_matches(INDENTATION).trim_end_matches(['\r', '\n']) == marker
            {
                self.rest = &body[start + line.len()..];
                return Some(body[..start].to_owned());
            }
            start += line.len();
        }
        None
    }

    fn text(&mut self) -> Option<String> {
        self.skip_comments();
        let rest = self.rest;
        if !rest.starts_with('"') {
            let is_word = |c: char| c.is_alphanumeric() || "_-.".contains(c);
            let (word, after) = rest.split_at(rest.find(|c| !is_word(c)).unwrap_or(rest.len()));
            self.rest = after;
            return (!word.is_empty()).then(|| word.to_owned());
        }
        let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let text = strings.next()?.ok()?;
        let (written, after) = rest.split_at(strings.byte_offset());
        // HCL treats quotes and escapes differently between `${` and `}`.
        let is_ambiguous = |part: &str| written.contains('\\') || !part.contains('}');
        if written.split("${").skip(1).any(is_ambiguous) {
            return None;
        }
        self.rest = after;
        Some(text)
    }
}
