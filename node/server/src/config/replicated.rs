//! Combines a node's file with what the cluster has stored, and with the files of the other members.

use std::collections::BTreeMap;
use std::path::Path;

use conclave_domain::model::cluster::SettingValues;
use conclave_operations::settings::Source;
use serde_json::Value;

use super::checked::{Config, find_setting, read_text, sections, settings};
use super::checker::{Problem, Sources, Values};
use super::declaration::{Scope, Setting};
use super::error::ConfigError;
use super::files::LoadPurpose;
use super::toml_file::TomlFile;

/// Members report it with their settings, because only those that may share a store must agree about backups.
const STORE: &str = "backup.to";

/// What a member's file or environment sets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberFile {
    /// The name of the member.
    pub name: String,
    /// Whether it can become the leader.
    pub is_voter: bool,
    /// As from [`Config::file_values`].
    pub values: SettingValues,
}

impl MemberFile {
    /// Its value of a setting, unless it leaves that to the default.
    pub(crate) fn given(&self, setting: &Setting) -> Option<Value> {
        serde_json::from_str(self.values.get(setting.key)?).ok()
    }

    pub(crate) fn value(&self, setting: &Setting) -> Value {
        self.given(setting).unwrap_or_else(|| setting.default.clone())
    }

    pub(crate) fn has_store(&self) -> bool {
        self.values.contains_key(STORE)
    }

    /// The members that must agree on a setting have the same group; `None` if it does not affect this member.
    pub(crate) fn group(&self, setting: &Setting) -> Option<&str> {
        match setting.scope {
            Scope::Cluster => Some(""),
            Scope::Leader => self.is_voter.then_some(""),
            Scope::Store => self.values.get(STORE).map(String::as_str),
            Scope::Machine | Scope::Node | Scope::Fallback => None,
        }
    }
}

impl Config {
    /// The values that this node's file or environment gives to the settings that the cluster can store.
    pub fn file_values(&self) -> SettingValues {
        let reported = settings().filter(|setting| setting.must_agree());
        let value = |setting| Some(self.sources.local(setting).next()?.0.to_string());
        let store = self.backup.as_ref().map(|backup| (STORE.to_owned(), backup.store.identity()));
        reported
            .filter_map(|setting| Some((setting.key.to_owned(), value(setting)?)))
            .chain(store)
            .collect()
    }

    /// This configuration with the stored values, and with those of the members' files that keep the most. Returns
    /// `None` if it has them already.
    pub fn with_cluster(&self, stored: &SettingValues, members: &[MemberFile]) -> Option<Self> {
        let sources = self.sources_with(stored, members);
        let known = &self.sources;
        let is_same = (&sources.stored, &sources.kept, &sources.unknown)
            == (&known.stored, &known.kept, &known.unknown);
        (!is_same).then(|| self.rebuilt(sources))
    }

    fn sources_with(&self, texts: &SettingValues, members: &[MemberFile]) -> Sources {
        let (mut stored, mut unknown) = (Values::new(), Vec::new());
        for (key, text) in texts {
            match find_setting(key).filter(|setting| setting.is_replicated()) {
                Some(setting) => drop(stored.insert(
                    setting.key,
                    serde_json::from_str(text).unwrap_or_else(|_| text.as_str().into()),
                )),
                None => unknown.push(key.clone()),
            }
        }
        let own = MemberFile { name: String::new(), is_voter: true, values: self.file_values() };
        let kept = settings().filter(|setting| setting.limits_deletion()).filter_map(|setting| {
            let group = own.group(setting)?;
            let values = members.iter().filter(|member| member.group(setting) == Some(group));
            let most = values
                .map(|member| member.value(setting))
                .max_by_key(|value| setting.retention(value))?;
            (most != own.value(setting)).then_some((setting.key, most))
        });
        let is_fallback =
            |key: &&str| find_setting(key).is_some_and(|one| one.scope == Scope::Fallback);
        let fallbacks = stored.keys().copied().filter(is_fallback).collect();
        Sources { stored, fallbacks, kept: kept.collect(), unknown, ..self.sources.clone() }
    }

    /// The keys whose value from the cluster this version does not know or refuses.
    pub(crate) fn ignored_keys(&self) -> Vec<&str> {
        let Sources { stored, kept, unknown, .. } = &self.sources;
        let is_ignored =
            |key: &str| self.source_of(key) != Source::Stored && !self.sources.overrides(key);
        let stored_keys = stored.keys().filter(|key| is_ignored(key));
        let kept = kept
            .keys()
            .filter(|key| !stored.contains_key(*key) && self.source_of(key) != Source::Member);
        stored_keys.chain(kept).copied().chain(unknown.iter().map(String::as_str)).collect()
    }

    /// Whether the backup store is the cluster's, and not one in this node's file.
    pub(crate) fn has_stored_backup_store(&self) -> bool {
        self.source_of(STORE) == Source::Stored
    }

    /// Checks new values against the rules of their settings, and the rules between settings.
    ///
    /// # Errors
    /// The errors that the new values would add.
    pub(crate) fn check_stored(&self, stored: &SettingValues) -> Result<(), ConfigError> {
        // Other members use the values that this node's file overrides.
        let errors = |mut sources: Sources| {
            let stored = sources.stored.clone();
            sources.file.retain(|key, _| {
                let is_store = key.starts_with("backup.") && stored.contains_key(STORE);
                !is_store && !stored.contains_key(key)
            });
            let problems = Self::build(sources, &self.file, LoadPurpose::Command).1;
            problems.iter().map(|problem| problem.error.to_string()).collect::<Vec<_>>()
        };
        let (known, mut new) =
            (errors(self.sources.clone()), errors(self.sources_with(stored, &[])));
        new.retain(|error| !known.contains(error));
        if new.is_empty() { Ok(()) } else { Err(ConfigError(new)) }
    }
}

/// The settings in a file that is given to `config apply`.
#[derive(Debug, Default)]
pub struct SettingsFile {
    /// The values that the cluster can store.
    pub values: BTreeMap<String, Value>,
    /// The keys that stay in each node's file.
    pub skipped: Vec<&'static str>,
}

impl SettingsFile {
    /// Reads a node's configuration file, or any part of one.
    ///
    /// # Errors
    /// Its unknown keys and invalid values, with their lines.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = read_text(path, "specify a TOML file with the settings to store")?;
        let (toml, all) = TomlFile::parse(&text, path, &sections());
        // A node's own backup store and load balancers need not suit the others.
        let is_stored = if all.contains_key("node.name") {
            Setting::must_agree
        } else {
            Setting::is_replicated
        };
        let (file, skipped): (Values, Values) =
            all.into_iter().partition(|(key, _)| find_setting(key).is_some_and(is_stored));
        // The rules between settings also depend on what is stored, so the cluster checks those.
        let sources = Sources { stored: file.clone(), ..Sources::default() };
        let problems = Config::build(sources, path, LoadPurpose::Command).1;
        toml.finish(
            problems
                .into_iter()
                .filter(|problem: &Problem| problem.source == Source::Stored)
                .collect(),
        )?;
        let values = file.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Ok(Self { values, skipped: skipped.into_keys().collect() })
    }
}
