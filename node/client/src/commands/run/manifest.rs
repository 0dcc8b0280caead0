//! Parses Summon's `secrets.yml`, which lists the environment variables and files of a command.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{self, Path, PathBuf};

use conclave_api_types::file_writer::Format;
use conclave_common::exit::{Exit, Failure};

use super::entry::{Definitions, Entry};
use super::format;
use super::template::Template;
use crate::commands::import::yaml::{self, YamlError, YamlNode, YamlValue};
use crate::terminal::input;

pub(super) type Entries = BTreeMap<String, Entry>;
type Mapping<'a> = BTreeMap<&'a str, &'a YamlNode>;

#[derive(Default)]
pub(super) struct Manifest {
    pub(super) environment: Entries,
    pub(super) files: Vec<FileSpec>,
    pub(super) section: Option<String>,
}

/// An item of `summon.files`.
pub(super) struct FileSpec {
    pub(super) path: PathBuf,
    pub(super) mode: u32,
    pub(super) overwrite: bool,
    pub(super) layout: Layout,
    pub(super) entries: Entries,
}

pub(super) enum Layout {
    Format(Format),
    Template(Template),
}

impl Manifest {
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.environment.values().chain(self.files.iter().flat_map(|file| file.entries.values()))
    }

    pub(super) fn variables(&self) -> BTreeSet<&str> {
        self.entries().filter_map(Entry::variable).collect()
    }
}

pub(super) struct ManifestParser<'a> {
    pub(super) section: Option<&'a str>,
    pub(super) definitions: &'a Definitions,
}

impl ManifestParser<'_> {
    pub(super) fn read(&self, path: &Path) -> Result<Manifest, Failure> {
        let text = input::decode_secret_text(path, &input::read_bytes(path)?)?;
        self.parse(&text).map_err(|(line, message)| {
            Failure::new(Exit::Configuration, format!("{}:{line}: {message}", input::name(path)))
        })
    }

    fn parse(&self, text: &str) -> Result<Manifest, YamlError> {
        let empty = || (1, "the file is empty; add an entry such as `NAME: !var ID`".to_owned());
        let root = yaml::parse(text)?.ok_or_else(empty)?;
        let mut top = mapping(&root)?;
        let files = top.remove("summon.files").map(|node| self.files(node)).transpose()?;
        let environment = self.entries(top, root.line, self.section.is_some())?;
        Ok(Manifest {
            environment,
            files: files.unwrap_or_default(),
            section: self.section.map(str::to_owned),
        })
    }

    fn entries(
        &self,
        mut nodes: Mapping<'_>,
        line: usize,
        expects_sections: bool,
    ) -> Result<Entries, YamlError> {
        let has_sections = nodes.values().all(|node| matches!(node.value, YamlValue::Map(_)));
        if !nodes.is_empty() && (has_sections || expects_sections) {
            nodes = self.select_section(&nodes, line)?;
        }
        let entries = nodes.into_iter().map(|(name, node)| {
            let YamlValue::Scalar { text, tag, .. } = &node.value else {
                return Err((
                    node.line,
                    format!("{name} must be a single value, not a list or mapping"),
                ));
            };
            let entry = Entry::parse(tag, text, self.definitions);
            Ok((
                name.to_owned(),
                entry.map_err(|message| (node.line, format!("{name}: {message}")))?,
            ))
        });
        entries.collect()
    }

    fn select_section<'n>(
        &self,
        sections: &Mapping<'n>,
        line: usize,
    ) -> Result<Mapping<'n>, YamlError> {
        if let Some((name, node)) =
            sections.iter().find(|(_, node)| !matches!(node.value, YamlValue::Map(_)))
        {
            return Err((
                node.line,
                format!("{name} is not a section; move it into a section, or omit -e"),
            ));
        }
        let Some(selected) = self.section.and_then(|name| sections.get(name)) else {
            let names = sections.keys().copied().collect::<Vec<_>>().join(", ");
            let problem = self.section.map_or("no section is selected".to_owned(), |name| {
                format!("section {name:?} does not exist")
            });
            return Err((line, format!("{problem}; specify -e with one of: {names}")));
        };
        let common = sections.get("common").or(sections.get("default"));
        let mut nodes = common.copied().map(mapping).transpose()?.unwrap_or_default();
        nodes.extend(mapping(selected)?);
        Ok(nodes)
    }

    fn files(&self, node: &YamlNode) -> Result<Vec<FileSpec>, YamlError> {
        let YamlValue::List(items) = &node.value else {
            return Err((node.line, "summon.files must be a list".to_owned()));
        };
        let mut paths = BTreeSet::new();
        let files = items.iter().map(|item| {
            let file = self.file(item)?;
            if !paths.insert(file.path.clone()) {
                return Err((
                    item.line,
                    format!("{} is listed more than once", file.path.display()),
                ));
            }
            Ok(file)
        });
        files.collect()
    }

    fn file(&self, node: &YamlNode) -> Result<FileSpec, YamlError> {
        const FIELDS: [&str; 6] =
            ["path", "secrets", "format", "template", "permissions", "overwrite"];
        let fields = mapping(node)?;
        if let Some((name, node)) = fields.iter().find(|(name, _)| !FIELDS.contains(name)) {
            return Err((
                node.line,
                format!("unknown field {name:?}; use one of: {}", FIELDS.join(", ")),
            ));
        }
        let missing = |name| (node.line, format!("the {name} field is required"));
        let secrets = fields.get("secrets").ok_or_else(|| missing("secrets"))?;
        let entries = self.entries(mapping(secrets)?, secrets.line, false)?;
        Ok(FileSpec {
            path: field(&fields, "path", parse_path)?.ok_or_else(|| missing("path"))?,
            mode: field(&fields, "permissions", parse_mode)?.unwrap_or(0o600),
            overwrite: field(&fields, "overwrite", parse_overwrite)?.unwrap_or(false),
            layout: layout(&fields, &entries, secrets.line)?,
            entries,
        })
    }
}

fn layout(fields: &Mapping<'_>, entries: &Entries, line: usize) -> Result<Layout, YamlError> {
    if let Some(node) = fields.get("template") {
        field(fields, "format", |name| {
            if name == "template" { Ok(()) } else { format::parse(name).map(drop) }
        })?;
        let is_block = matches!(node.value, YamlValue::Scalar { is_block: true, .. });
        let line = node.line + usize::from(is_block);
        let is_alias = |alias: &str| entries.contains_key(alias);
        return Template::parse(scalar("template", node)?, line, is_alias).map(Layout::Template);
    }
    let format = field(fields, "format", |name| match name {
        "template" => Err("the template format requires a template field".to_owned()),
        _ => format::parse(name),
    })?;
    let format = format.unwrap_or(Format::Yaml);
    match entries.keys().find(|alias| !format.allows_name(alias)) {
        Some(alias) => Err((
            line,
            format!(
                "alias {alias:?} is not valid in this format; use letters, digits and underscores, \
             and do not begin with a digit"
            ),
        )),
        None => Ok(Layout::Format(format)),
    }
}

fn mapping(node: &YamlNode) -> Result<Mapping<'_>, YamlError> {
    let YamlValue::Map(pairs) = &node.value else {
        return Err((node.line, "expected entries of the form `NAME: VALUE`".to_owned()));
    };
    let mut mapping = Mapping::new();
    for (key, value) in pairs {
        // Text that is copied from a web page is often indented with no-break spaces.
        let is_valid = |name: &&str| {
            !name.is_empty() && name.trim() == *name && !name.contains(['=', '\0', '\n'])
        };
        let Some(name) = key.text().filter(is_valid) else {
            let message = "a name cannot be empty, contain \"=\", or begin or end with whitespace";
            return Err((key.line, message.to_owned()));
        };
        if mapping.insert(name, value).is_some() {
            return Err((key.line, format!("{name} is defined more than once")));
        }
    }
    Ok(mapping)
}

fn scalar<'a>(name: &str, node: &'a YamlNode) -> Result<&'a str, YamlError> {
    let text = node.text().filter(|text| !text.is_empty());
    text.ok_or_else(|| (node.line, format!("{name} must be a non-empty string")))
}

fn field<T>(
    fields: &Mapping<'_>,
    name: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, YamlError> {
    let Some(node) = fields.get(name) else { return Ok(None) };
    parse(scalar(name, node)?).map(Some).map_err(|message| (node.line, message))
}

fn parse_path(text: &str) -> Result<PathBuf, String> {
    let path =
        path::absolute(text).ok().filter(|path| path.file_name().is_some() && !text.ends_with('/'));
    path.ok_or_else(|| format!("path must include a file name, got {text:?}"))
}

/// The leading zero is required, because Summon reads `400` as decimal.
fn parse_mode(text: &str) -> Result<u32, String> {
    let digits = text.strip_prefix("0o").or(text.strip_prefix('0'));
    let mode = digits.and_then(|digits| u32::from_str_radix(digits, 8).ok());
    mode.filter(|mode| (1..=0o777).contains(mode)).ok_or_else(|| {
        format!("permissions must be octal with a leading zero, such as 0640, got {text:?}")
    })
}

fn parse_overwrite(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" => Ok(true),
        "false" | "no" | "off" => Ok(false),
        _ => Err(format!("overwrite must be true or false, got {text:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_section_overrides_the_common_one() {
        let text = "common: {A: !var a, B: !var b}\nprod: {B: !var c}\ntest: {B: !var $unused}";
        let parse = |section| ManifestParser { section, definitions: &[] }.parse(text);
        assert_eq!(parse(Some("prod")).unwrap().variables(), ["a", "c"].into());
        assert!(parse(None).is_err() && parse(Some("other")).is_err());
    }

    #[test]
    fn errors_have_the_line_of_their_cause() {
        let file = "summon.files:\n- path: a\n  secrets: {A-1: a}\n";
        for (start, rest, line) in [
            ("", "", 1),
            ("A: a\n", "B: !vra b", 2),
            ("A: a\n", "A: b", 2),
            ("A: a\n", "B: [b]", 2),
            ("A:\n", "\u{a0}B: b", 2),
            (file, "  format: bash", 3),
            (file, "  format: toml", 4),
            (file, "  permissions: 400", 4),
            (file, "  mode: 0400", 4),
            (file, "- {path: ./a, secrets: {}}", 4),
            (file, "  template: |\n    a\n    {{ end }}", 6),
        ] {
            let parser = ManifestParser { section: None, definitions: &[] };
            assert_eq!(parser.parse(&[start, rest].concat()).err().unwrap().0, line, "{rest}");
        }
    }
}
