//! Finds the value of each setting among its sources, and collects all errors, so that they can be fixed in one go.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use conclave_operations::settings::Source;
use serde_json::Value;

use super::declaration::Setting;
use super::environment::ServerEnvironment;
use super::error::{InvalidValue, invalid};
use super::files::LoadPurpose;
use super::given::{Given, Parsed, Wrong, path};

/// Values by their dotted keys.
pub(super) type Values = BTreeMap<&'static str, Value>;

/// The sources of a configuration, in the order of their precedence.
#[derive(Clone, Default)]
pub(super) struct Sources {
    /// What the cluster has stored.
    pub(super) stored: Values,
    /// The values of other members that keep more than those of this node.
    pub(super) kept: Values,
    /// The stored keys with [`super::declaration::Scope::Fallback`].
    pub(super) fallbacks: std::collections::BTreeSet<&'static str>,
    pub(super) environment: ServerEnvironment,
    pub(super) file: Values,
    /// The value of each setting that is in effect.
    pub(super) effective: BTreeMap<&'static str, (Value, Source)>,
    /// The stored keys that this version does not know.
    pub(super) unknown: Vec<String>,
}

/// Shows nothing, because the values include passwords.
impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sources")
    }
}

impl Sources {
    /// Whether the file takes precedence over a stored value. A file that names a backup store describes all of it.
    pub(super) fn overrides(&self, key: &str) -> bool {
        let is_of_own_store = key.starts_with("backup.") && self.file.contains_key("backup.to");
        self.fallbacks.contains(key) && (is_of_own_store || self.file.contains_key(key))
    }

    /// What the environment and the file of this node say about a setting.
    pub(super) fn local(&self, setting: &Setting) -> impl Iterator<Item = (Value, Source)> {
        let variable = setting.variable.and_then(|name| self.environment.get(name));
        let variable = variable.map(|text| (setting.value_of(text), Source::Environment));
        variable
            .into_iter()
            .chain(self.file.get(setting.key).map(|value| (value.clone(), Source::File)))
    }
}

/// An error, with what is needed to find its place in the file.
pub(super) struct Problem {
    pub(super) error: InvalidValue,
    pub(super) source: Source,
    /// The entry in a list of tables.
    pub(super) entry: usize,
    /// Whether the file's own text should be shown as the value.
    pub(super) is_mistyped: bool,
}

pub(super) struct Checker<'a> {
    pub(super) sources: Sources,
    directory: &'a Path,
    pub(super) purpose: LoadPurpose,
    /// The entry of a list of tables that is being read.
    pub(super) entry: usize,
    pub(super) problems: Vec<Problem>,
}

impl<'a> Checker<'a> {
    pub(super) fn new(sources: Sources, file: &'a Path, purpose: LoadPurpose) -> Self {
        let directory = file.parent().unwrap_or_else(|| Path::new("."));
        Self { sources, directory, purpose, entry: 0, problems: Vec::new() }
    }

    /// The first valid value of a setting. The invalid ones before it are recorded.
    pub(super) fn read<T>(
        &mut self,
        setting: &Setting,
        parse: impl Fn(Given<'_>) -> Parsed<T>,
    ) -> Option<T> {
        let key = setting.key;
        let shared = [(&self.sources.stored, Source::Stored), (&self.sources.kept, Source::Member)];
        let shared =
            shared.into_iter().filter_map(|(all, source)| Some((all.get(key)?.clone(), source)));
        let shared = shared.filter(|_| !self.sources.overrides(key));
        let in_entry = key.rsplit_once('.').and_then(|(list, name)| {
            Some((self.sources.file.get(list)?.get(self.entry)?.get(name)?.clone(), Source::File))
        });
        let mut candidates: Vec<_> =
            shared.chain(self.sources.local(setting)).chain(in_entry).collect();
        candidates.push((setting.default.clone(), Source::Default));
        for (position, (value, source)) in candidates.into_iter().enumerate() {
            let is_variable = source == Source::Environment;
            let directory = if is_variable { Path::new("") } else { self.directory };
            let given = Given { value: &value, directory, purpose: self.purpose };
            let Wrong { value: shown, fix } = match parse(given) {
                Ok(parsed) => {
                    self.sources.effective.insert(key, (value, source));
                    return Some(parsed);
                }
                Err(_) if position > 0 && source == Source::Default => break,
                Err(wrong) => wrong,
            };
            let is_mistyped = shown.is_none() && setting.mask.is_none();
            let shown = shown.or_else(|| given.refuse("").value.filter(|_| is_mistyped));
            let name = setting.variable.filter(|_| is_variable).unwrap_or(key);
            let error = invalid(name, shown.as_deref().unwrap_or("…"), fix);
            self.problems.push(Problem { error, source, entry: self.entry, is_mistyped });
        }
        None
    }

    /// Whether a setting has a valid value from any source but its default.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.sources.effective.get(key).is_some_and(|(_, source)| *source != Source::Default)
    }

    /// Records the value in effect for a setting that another one limits.
    pub(super) fn limit(&mut self, key: &'static str, value: Value) {
        self.sources.effective.entry(key).and_modify(|(effective, _)| *effective = value);
    }

    /// Whether the file has any setting of this section.
    pub(super) fn has_section(&self, name: &str) -> bool {
        self.sources.file.keys().any(|key| key.split('.').next() == Some(name))
    }

    /// Whether a backup store is set, or the file describes one. Its key and schedule may be for a stored one.
    pub(super) fn needs_backup_store(&self) -> bool {
        let is_of_store = |key: &str| {
            key.strip_prefix("backup.").is_some_and(|name| {
                !["key_file", "every_minutes", "keep", "keep_days"].contains(&name)
            })
        };
        self.is_set("backup.to") || self.sources.file.keys().any(|key| is_of_store(key))
    }

    pub(super) fn has_error(&self, key: &str) -> bool {
        self.problems.iter().any(|known| known.error.key == key && known.entry == self.entry)
    }

    /// Records that a rule between settings is violated.
    pub(super) fn refuse(&mut self, error: InvalidValue) {
        let is_unread = |known: &Problem| known.is_mistyped && known.error.key == error.key;
        if !self.problems.iter().any(is_unread) {
            let source = if error.key.contains(char::is_uppercase) {
                Source::Environment
            } else {
                Source::File
            };
            self.problems.push(Problem { error, source, entry: self.entry, is_mistyped: false });
        }
    }

    /// Returns the value, or records the error.
    pub(super) fn check<T>(&mut self, result: Result<T, InvalidValue>) -> Option<T> {
        result.map_err(|error| self.refuse(error)).ok()
    }

    /// Parses a string, once the other settings have shown what it must be.
    pub(super) fn parse<T>(
        &mut self,
        key: &'static str,
        text: &str,
        parse: impl Fn(Given<'_>) -> Parsed<T>,
    ) -> Option<T> {
        let given = Given { value: &text.into(), directory: self.directory, purpose: self.purpose };
        self.check(parse(given).map_err(|wrong| invalid(key, text, wrong.fix)))
    }

    /// Resolves the path of a file, and checks the file if it will be read.
    pub(super) fn file(
        &mut self,
        key: &'static str,
        text: &str,
        is_read: bool,
        check: fn(&'static str, &Path) -> Result<(), InvalidValue>,
    ) -> Option<PathBuf> {
        let path = self.parse(key, text, path)?;
        if is_read {
            self.check(check(key, &path));
        }
        Some(path)
    }
}
