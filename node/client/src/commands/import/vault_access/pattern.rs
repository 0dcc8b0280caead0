//! The path of an ACL rule: what it matches, and its priority.

use std::cmp::Reverse;

/// A set of request paths.
#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    Path(&'a str),
    /// Every path that continues this one, which ends with a slash.
    Below(&'a str),
    /// The same, including the paths that end with a slash, which can only be listed.
    Directories(&'a str),
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pattern {
    /// Without the final `*`. For a template, only the text before the first placeholder.
    pub(super) body: String,
    pub(super) is_prefix: bool,
    /// A template matches everything that any of its expansions could.
    pub(super) is_template: bool,
}

impl Pattern {
    pub(super) fn new(path: &str) -> Self {
        let path = path.strip_prefix('/').unwrap_or(path);
        let start = path.split_once("{{").map(|(start, _)| start);
        let prefix = start.or_else(|| path.strip_suffix('*'));
        Self {
            body: prefix.unwrap_or(path).to_owned(),
            is_prefix: prefix.is_some(),
            is_template: start.is_some(),
        }
    }

    /// Vault also ranks a segment that only begins with `+` as a wildcard, although it matches literally.
    pub(super) fn has_plus(&self) -> bool {
        self.body == "+" || self.body.starts_with("+/") || self.body.contains("/+")
    }

    /// Of the patterns that match a path, the one with the greatest priority decides alone.
    pub(super) fn priority(&self) -> (usize, bool, Reverse<usize>, usize, &str) {
        let first_wildcard = match self.body.find('+') {
            Some(position) if self.has_plus() => position,
            _ if self.is_prefix => self.body.len(),
            _ => usize::MAX,
        };
        let wildcards = self.body.split('/').filter(|segment| *segment == "+").count();
        (first_wildcard, !self.is_prefix, Reverse(wildcards), self.body.len(), self.body.as_str())
    }

    /// Whether it matches every path of the scope.
    pub(super) fn covers(&self, scope: Scope<'_>) -> bool {
        match scope {
            Scope::Path(path) => self.matches(path, false),
            Scope::Below(path) | Scope::Directories(path) => {
                self.is_prefix && self.matches(path, false)
            }
        }
    }

    /// Whether it matches any path of the scope.
    pub(super) fn touches(&self, scope: Scope<'_>) -> bool {
        match scope {
            Scope::Path(path) => self.matches(path, false),
            Scope::Below(_) if !self.is_prefix && self.body.ends_with('/') => false,
            Scope::Below(path) | Scope::Directories(path) => {
                self.matches(path.strip_suffix('/').unwrap_or(path), true)
            }
        }
    }

    /// With `continues`, any further segments follow the path.
    fn matches(&self, path: &str, continues: bool) -> bool {
        let mut parts = self.body.split('/').peekable();
        for segment in path.split('/') {
            let Some(part) = parts.next() else { return false };
            if self.is_prefix && parts.peek().is_none() {
                return segment.starts_with(part);
            }
            if part != "+" && part != segment {
                return false;
            }
        }
        parts.next().is_some() == continues
    }
}

/// Whether a value matches a pattern in which `*` stands for any text, as in Vault's settings.
pub(super) fn matches_glob(pattern: &str, value: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == value };
    let (middle, end) = rest.rsplit_once('*').unwrap_or(("", rest));
    let remainder = value.strip_prefix(start).and_then(|value| {
        middle.split('*').try_fold(value, |value, part| Some(value.split_once(part)?.1))
    });
    remainder.is_some_and(|value| value.ends_with(end))
}
