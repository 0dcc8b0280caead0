//! Reads the values in the text of a configuration file, and gives each error its line.

use std::ops::Range;
use std::path::Path;

use conclave_operations::settings::Source;
use serde::Deserialize;
use serde_json::{Value, json};
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use super::checker::{Problem, Values};
use super::declaration::{Presence, Section};
use super::error::ConfigError;

pub(super) struct TomlFile<'t> {
    path: &'t Path,
    text: &'t str,
    table: DeTable<'t>,
    syntax_errors: Vec<toml::de::Error>,
    /// Sections that are not tables, and whose settings are therefore missing.
    mistyped: Vec<&'static str>,
    /// Each with its line, by which they are sorted.
    errors: Vec<(usize, String)>,
}

impl<'t> TomlFile<'t> {
    /// Parses as much of a file as possible. Errors name it as `path`.
    pub(super) fn parse(
        text: &'t str,
        path: &'t Path,
        sections: &[&'static Section],
    ) -> (Self, Values) {
        let (table, syntax_errors) = DeTable::parse_recoverable(text);
        let table = table.into_inner();
        let (mistyped, errors) = (Vec::new(), Vec::new());
        let mut file = Self { path, text, table: table.clone(), syntax_errors, mistyped, errors };
        let mut values = Values::new();
        file.read_table("", &table, sections, &mut values);
        (file, values)
    }

    fn read_table(
        &mut self,
        parent: &str,
        table: &DeTable<'_>,
        sections: &[&'static Section],
        values: &mut Values,
    ) {
        for (name, value) in table {
            let key = format!("{parent}.{}", name.get_ref());
            let key = key.strip_prefix('.').unwrap_or(&key);
            let settings = || sections.iter().flat_map(|section| &section.settings);
            let is_plain = !name.get_ref().contains('.');
            if let Some(setting) = settings().find(|setting| is_plain && setting.key == key) {
                values.insert(setting.key, to_json(value));
            } else if let Some(section) =
                sections.iter().find(|section| is_plain && section.name == key)
            {
                self.read_section(section, value, sections, values);
            } else {
                let known = sections
                    .iter()
                    .map(|section| section.name)
                    .chain(settings().map(|setting| setting.key));
                let known: Vec<String> = known
                    .map(|known| known.rsplit_once('.').unwrap_or(("", known)))
                    .filter(|(section, _)| *section == parent)
                    .map(|(_, name)| format!("`{name}`"))
                    .collect();
                // Its value is not shown, since it may be a secret.
                let text = format!(
                    "{key} is not valid: unknown field `{}`, expected one of {}",
                    name.get_ref(),
                    known.join(", ")
                );
                self.add_error(name.span().start, &text);
            }
        }
    }

    fn read_section(
        &mut self,
        section: &'static Section,
        value: &Spanned<DeValue<'_>>,
        sections: &[&'static Section],
        values: &mut Values,
    ) {
        let (name, is_repeated) = (section.name, section.presence == Presence::Repeated);
        match (value.get_ref(), is_repeated) {
            (DeValue::Table(table), false) => self.read_table(name, table, sections, values),
            (DeValue::Array(items), true) if items.iter().all(|item| item.get_ref().is_table()) => {
                for table in items.iter().filter_map(|item| item.get_ref().as_table()) {
                    self.read_table(name, table, sections, &mut Values::new());
                }
                values.insert(name, items.iter().map(to_json).collect());
            }
            _ => {
                let header = if is_repeated { format!("[{name}]") } else { name.to_owned() };
                let shown = self.text.get(value.span()).unwrap_or_default();
                let text = format!(
                    "{name} = {shown} is not valid: use a [{header}] section header, followed by its settings"
                );
                self.add_error(value.span().start, &text);
                self.mistyped.push(name);
            }
        }
    }

    /// Fails if the text or its values have any error.
    pub(super) fn finish(mut self, problems: Vec<Problem>) -> Result<(), ConfigError> {
        for problem in problems {
            self.add_problem(&problem);
        }
        for error in std::mem::take(&mut self.syntax_errors) {
            self.add_syntax_error(&error);
        }
        self.errors.sort_by_key(|(line, _)| *line);
        let errors: Vec<String> = self.errors.into_iter().map(|(_, text)| text).collect();
        if errors.is_empty() { Ok(()) } else { Err(ConfigError(errors)) }
    }

    /// Records an error, unless it is only a consequence of another one.
    fn add_problem(&mut self, Problem { error, source, entry, is_mistyped }: &Problem) {
        if *source == Source::Environment {
            return self.errors.push((usize::MAX, error.to_string()));
        }
        let section = error.key.rsplit_once('.').map_or(error.key, |(section, _)| section);
        match find_key(&self.table, error.key, *entry) {
            _ if self.mistyped.contains(&section) => {}
            Some((start, value)) if *is_mistyped => {
                let value = self.text.get(value).unwrap_or_default();
                self.add_error(
                    start,
                    &format!("{} = {value} is not valid: {}", error.key, error.fix),
                );
            }
            Some((start, _)) => self.add_error(start, &error.to_string()),
            // A key may be missing only because its line could not be parsed.
            None if !self.syntax_errors.is_empty() => {}
            None => self.errors.push((usize::MAX, format!("{}: {error}", self.path.display()))),
        }
    }

    fn add_error(&mut self, start: usize, text: &str) {
        let line = self.line(start);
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

/// A value that JSON cannot hold, such as `nan`, becomes one that every parser refuses.
fn to_json(value: &Spanned<DeValue<'_>>) -> Value {
    let json = Value::deserialize(ValueDeserializer::from(value.clone()));
    json.ok().filter(|json| !json.is_null()).unwrap_or_else(|| json!([null]))
}

/// Where the text contains a dotted key, and its value. In a list of tables, looks into this entry.
fn find_key(table: &DeTable<'_>, key: &str, entry: usize) -> Option<(usize, Range<usize>)> {
    let (name, rest) = key.split_once('.').map_or((key, None), |(name, rest)| (name, Some(rest)));
    let (key, value) = table.iter().find(|(key, _)| key.get_ref() == name)?;
    let in_list = value.get_ref().as_array().and_then(|items| items.get(entry));
    let value = in_list.filter(|item| item.get_ref().as_table().is_some()).unwrap_or(value);
    match (rest, value.get_ref().as_table()) {
        (Some(rest), inner) => find_key(inner?, rest, entry),
        (None, Some(_)) => Some((value.span().start, value.span())),
        (None, None) => Some((key.span().start, value.span())),
    }
}
