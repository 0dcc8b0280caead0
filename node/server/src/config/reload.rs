//! Compares configurations for a reload: which changes apply at run time, and which need a restart.

use conclave_operations::settings::{ConfigChange, ReloadResult};
use serde_json::Value;

use super::checked::{Config, find_setting, settings};
use super::checker::Sources;
use super::declaration::to_toml;
use super::files::LoadPurpose;

/// The method of unsealing is compared as a whole, whichever keys specify it.
fn is_of_unsealing(key: &str) -> bool {
    key == "node.master_key_file" || key.starts_with("unseal.")
}

/// Whether a reload applies the key with this dotted name; `None` if there is no such key.
pub fn is_reloadable(key: &str) -> Option<bool> {
    (key == "audit.output").then_some(true).or_else(|| Some(find_setting(key)?.is_reloadable))
}

impl Config {
    /// Each key with its value, and how that is printed.
    pub(crate) fn printable_values(&self) -> Vec<(&'static str, Value, String)> {
        let plain = settings().filter(|setting| {
            !is_of_unsealing(setting.key) && !setting.key.starts_with("audit.output.")
        });
        let plain = plain.map(|setting| {
            let value = self.value_of(setting.key);
            (setting.key, value.clone(), setting.show(value))
        });
        let outputs: Value = self.audit_outputs.iter().map(ToString::to_string).collect();
        let whole = [("unseal", self.unseal.to_string().into()), ("audit.output", outputs)];
        plain.chain(whole.map(|(key, value)| (key, value.clone(), to_toml(&value)))).collect()
    }

    /// The differences between this active configuration and a new one.
    pub fn diff(&self, new: &Self) -> ReloadResult {
        let mut reloaded = ReloadResult::default();
        for ((key, old, from), (_, new, to)) in
            self.printable_values().into_iter().zip(new.printable_values())
        {
            let is_live = is_reloadable(key) == Some(true);
            let changes = if is_live { &mut reloaded.applied } else { &mut reloaded.needs_restart };
            changes.extend((old != new).then(|| ConfigChange { key: key.to_owned(), from, to }));
        }
        reloaded
    }

    /// What a reload of a new file does. The values that the cluster has stored continue to apply.
    pub(crate) fn reload_of(&self, new: &Self) -> ReloadResult {
        let (old_file, new_file) = (&self.sources.file, &new.sources.file);
        let overridden = self.sources.stored.keys().filter(|key| {
            !self.sources.fallbacks.contains(*key) && old_file.get(*key) != new_file.get(*key)
        });
        let overridden = overridden.map(|key| (*key).to_owned()).collect();
        ReloadResult { overridden, ..self.diff(&self.with_file_values_of(new, |_| true)) }
    }

    /// This configuration with the new file's values of all keys that can change at run time.
    #[must_use]
    pub fn with_reloadable_values_of(&self, new: &Self) -> Self {
        self.with_file_values_of(new, |key| is_reloadable(key) == Some(true))
    }

    /// This configuration with the new file's method of unsealing.
    pub(crate) fn with_unsealing_of(&self, new: &Self) -> Self {
        self.with_file_values_of(new, is_of_unsealing)
    }

    fn with_file_values_of(&self, new: &Self, is_taken: impl Fn(&str) -> bool) -> Self {
        let mut sources = self.sources.clone();
        sources.file.retain(|key, _| !is_taken(key));
        sources.file.extend(new.sources.file.clone().into_iter().filter(|(key, _)| is_taken(key)));
        self.rebuilt(sources)
    }

    /// Each source was valid by itself, so rules between settings are not enforced again: a running node cannot refuse.
    pub(super) fn rebuilt(&self, sources: Sources) -> Self {
        Self::build(sources, &self.file, LoadPurpose::Command).0.unwrap_or_else(|| self.clone())
    }
}
