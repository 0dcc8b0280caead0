//! Parses the text of a configuration file and collects all errors in it, so that they can be fixed in one go.

use std::ops::Range;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use toml::de::{DeTable, DeValue};

use super::error::{ConfigError, InvalidValue, invalid};
use super::files::LoadPurpose;
use super::raw::RawConfig;

/// Collects the errors of a configuration. Knows the parsed file, for their line numbers.
pub(super) struct Checker<'t> {
    path: &'t Path,
    pub(super) purpose: LoadPurpose,
    text: &'t str,
    table: DeTable<'t>,
    has_syntax_errors: bool,
    /// Keys with a value of the wrong type, which are otherwise treated as missing.
    mistyped: Vec<String>,
    /// The entry to which errors in a list of tables refer.
    pub(super) entry: usize,
    /// Each with its line, by which they are sorted.
    errors: Vec<(usize, String)>,
}

impl<'t> Checker<'t> {
    /// Parses as much of a file as possible. Errors name it as `path`.
    pub(super) fn parse(text: &'t str, path: &'t Path, purpose: LoadPurpose) -> (RawConfig, Self) {
        let (table, syntax_errors) = DeTable::parse_recoverable(text);
        let mut remaining = table.clone();
        let mut checker = Self {
            path,
            purpose,
            text,
            table: table.into_inner(),
            has_syntax_errors: !syntax_errors.is_empty(),
            mistyped: Vec::new(),
            entry: 0,
            errors: Vec::new(),
        };
        let raw = loop {
            let error = match RawConfig::deserialize(toml::Deserializer::from(remaining.clone())) {
                Ok(raw) => break raw,
                Err(error) => error,
            };
            // Without this key, the next attempt finds the next error.
            let removed = error
                .span()
                .and_then(|span| Some((remove_entry(remaining.get_mut(), &span)?, span)));
            let Some((key, span)) = removed else {
                checker.errors.push((0, format!("{}: {}", path.display(), error.message())));
                break RawConfig::default();
            };
            checker.add_type_error(key, error.message(), span);
        };
        for error in syntax_errors {
            checker.add_syntax_error(&error);
        }
        (raw, checker)
    }

    /// Returns the value, or records the error.
    pub(super) fn check<T>(&mut self, result: Result<T, InvalidValue>) -> Option<T> {
        result.map_err(|error| self.refuse(&error)).ok()
    }

    /// Returns the valid ones of these values, and records all errors.
    pub(super) fn check_all<T>(
        &mut self,
        results: impl IntoIterator<Item = Result<T, InvalidValue>>,
    ) -> Vec<T> {
        results.into_iter().filter_map(|result| self.check(result)).collect()
    }

    /// Returns the value of an environment variable, or records the error.
    pub(super) fn check_variable<T>(&mut self, result: Result<T, InvalidValue>) -> Option<T> {
        result.map_err(|error| self.errors.push((usize::MAX, error.to_string()))).ok()
    }

    /// Resolves a path, which starts at the directory of the configuration file.
    pub(super) fn resolve_path(
        &self,
        key: &'static str,
        text: &str,
    ) -> Result<PathBuf, InvalidValue> {
        if text.is_empty() || text.contains('\0') {
            return Err(invalid(key, text, "specify a path"));
        }
        Ok(self.path.parent().unwrap_or_else(|| Path::new(".")).join(text))
    }

    /// Resolves the path of a file, and checks the file if it will be read.
    pub(super) fn file(
        &mut self,
        key: &'static str,
        text: &str,
        is_read: bool,
        check: fn(&'static str, &Path) -> Result<(), InvalidValue>,
    ) -> Option<PathBuf> {
        let path = self.check(self.resolve_path(key, text))?;
        if is_read {
            self.check(check(key, &path));
        }
        Some(path)
    }

    /// Whether this key or section has a value of the wrong type, which was recorded.
    pub(super) fn is_mistyped(&self, key: &str) -> bool {
        let contains = |outer: &str, inner: &str| {
            inner.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.mistyped.iter().any(|known| contains(known, key) || contains(key, known))
    }

    /// The configuration, if there was no error.
    pub(super) fn finish<T>(mut self, config: Option<T>) -> Result<T, ConfigError> {
        match config {
            Some(config) if self.errors.is_empty() => Ok(config),
            _ => {
                self.errors.sort_by_key(|(line, _)| *line);
                Err(ConfigError(self.errors.into_iter().map(|(_, text)| text).collect()))
            }
        }
    }

    /// Records an error, unless it is only a consequence of another one.
    pub(super) fn refuse(&mut self, error: &InvalidValue) {
        let start = find_key(&self.table, error.key, self.entry);
        // After a syntax error, a key may be missing only because its line could not be parsed.
        let is_consequence = start.is_none() && self.has_syntax_errors;
        if is_consequence || self.is_mistyped(error.key) {
            return;
        }
        let path = self.path.display();
        self.errors.push(match start.map(|start| self.line(start)) {
            Some(line) => (line, format!("{path}, line {line}: {error}")),
            None => (usize::MAX, format!("{path}: {error}")),
        });
    }

    /// Records an error for which the parser says `invalid type: integer 5, expected a string`.
    fn add_type_error(&mut self, key: String, message: &str, span: Range<usize>) {
        let line = self.line(span.start);
        let text = match message.split_once(", expected ") {
            Some((found, expected)) if found.starts_with("invalid ") => {
                let value = self.text.get(span).unwrap_or_default();
                // It may contain a password.
                let value = if key == "api.outbound_proxy" { "…" } else { value };
                let text = format!("{key} = {value} is not valid: {}", type_hint(&key, expected));
                self.mistyped.push(key);
                text
            }
            // The value of an unknown key is not shown, since it may be a secret.
            _ => format!("{key} is not valid: {message}"),
        };
        self.errors.push((line, format!("{}, line {line}: {text}", self.path.display())));
    }

    /// Records an error of syntax. It does not quote the line, which may contain a password.
    fn add_syntax_error(&mut self, error: &toml::de::Error) {
        let start = error.span().unwrap_or_default().start;
        let line = self.line(start);
        // A string without quotes is also a value of the wrong type, and that error is clearer.
        if self.errors.iter().any(|(known, _)| *known == line) {
            return;
        }
        let before = self.text.get(..start).unwrap_or_default();
        let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
        let message = error.message();
        let text = format!("{}: line {line}, column {column}: {message}", self.path.display());
        self.errors.push((line, text));
    }

    fn line(&self, start: usize) -> usize {
        self.text.get(..start).unwrap_or_default().matches('\n').count() + 1
    }
}

/// What to write instead of a value of the wrong type.
fn type_hint(key: &str, expected: &str) -> String {
    match expected {
        "a string" => "specify a string in quotes".to_owned(),
        "a boolean" => "specify true or false".to_owned(),
        "f64" => "specify a number".to_owned(),
        "a sequence" => "specify a list: [ … , … ]".to_owned(),
        section if section.starts_with("struct ") => {
            format!("use a [{key}] section header, followed by its settings")
        }
        number if number.strip_prefix('u').is_some_and(|bits| bits.parse::<u8>().is_ok()) => {
            "specify a non-negative integer within the supported range".to_owned()
        }
        other => format!("specify {other}"),
    }
}

/// Removes the innermost entry whose key or value contains a place in the text, and returns its dotted key.
fn remove_entry(table: &mut DeTable<'_>, place: &Range<usize>) -> Option<String> {
    let contains = |outer: Range<usize>| outer.start <= place.start && place.end <= outer.end;
    let mut found = None;
    for (key, value) in table.iter_mut() {
        let (name, span) = (key.get_ref().as_ref(), value.span());
        if let Some(inner) = remove_within(value.get_mut(), place) {
            return Some(format!("{name}.{inner}"));
        }
        if contains(key.span()) || contains(span) {
            found = Some(key.clone());
        }
    }
    let key = found?;
    table.remove(&key);
    Some(key.into_inner().into_owned())
}

fn remove_within(value: &mut DeValue<'_>, place: &Range<usize>) -> Option<String> {
    if let DeValue::Table(table) = value {
        return remove_entry(table, place);
    }
    if let DeValue::Array(items) = value {
        return items.iter_mut().find_map(|item| remove_within(item.get_mut(), place));
    }
    None
}

/// Where the text contains a dotted key. In a list of tables, looks into this entry.
fn find_key(table: &DeTable<'_>, key: &str, entry: usize) -> Option<usize> {
    let (name, rest) = key.split_once('.').map_or((key, None), |(name, rest)| (name, Some(rest)));
    let (key, value) = table.iter().find(|(key, _)| key.get_ref() == name)?;
    let in_list = value.get_ref().as_array().and_then(|items| items.get(entry));
    let value = in_list.filter(|item| item.get_ref().as_table().is_some()).unwrap_or(value);
    match (rest, value.get_ref().as_table()) {
        (Some(rest), inner) => find_key(inner?, rest, entry),
        (None, Some(_)) => Some(value.span().start),
        (None, None) => Some(key.span().start),
    }
}
