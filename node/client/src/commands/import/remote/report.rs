//! What the operator must review after an import or its preview.

use conclave_common::text::Text;
use serde_json::{Value, json};

use crate::terminal::output::print_note;

pub(super) struct Report {
    /// The kinds of data that no import from this source copies. They are not counted.
    pub(super) never_copied: &'static str,
    pub(super) not_copied: Vec<String>,
    pub(super) only_here: Vec<String>,
    pub(super) paused: Vec<String>,
    /// What the root policy file needs for an imported mount.
    pub(super) root_statement: Option<String>,
    pub(super) missing_grants: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// Present if there is a file of existing API keys.
    pub(super) keys: Option<KeyReport>,
}

pub(super) struct KeyReport {
    /// The number of roles that keep their keys.
    pub(super) kept: usize,
    pub(super) roles_without_key: Vec<String>,
}

impl Report {
    pub(super) fn print_notes(&self) {
        print_note(format_args!("never copied: {}", self.never_copied));
        for (label, items) in [
            ("not copied", &self.not_copied),
            ("not in the source", &self.only_here),
            ("warning", &self.warnings),
            ("group may lack access to some keys; to grant it, run", &self.missing_grants),
            ("schedule paused", &self.paused),
        ] {
            for item in items {
                print_note(format_args!("{label}: {item}"));
            }
        }
        for role in self.keys.iter().flat_map(|keys| &keys.roles_without_key) {
            print_note(format_args!("without an existing API key: {role}"));
        }
        if !self.paused.is_empty() {
            print_note("After you retire the source, run `conclave migrate --resume-schedules`.");
        }
        if let Some(statement) = &self.root_statement {
            print_note(
                "Make sure that your root policy file declares the mount, because \
                 `conclave policy replace` would otherwise remove it:",
            );
            print_note(format_args!("  {statement}"));
        }
    }

    pub(super) fn added_to(&self, mut result: Value) -> Value {
        result["never_copied"] = json!(self.never_copied);
        result["not_copied"] = json!(self.not_copied);
        result["only_here"] = json!(self.only_here);
        result["paused"] = json!(self.paused);
        result["root_statement"] = json!(self.root_statement);
        result["missing_grants"] = json!(self.missing_grants);
        result["warnings"] = json!(self.warnings);
        if let Some(keys) = &self.keys {
            result["existing_keys"] = json!(keys.kept);
            result["roles_without_key"] = json!(keys.roles_without_key);
        }
        result
    }

    pub(super) fn last_line(&self) -> Text {
        let (paused, not_copied) = (self.paused.len(), self.not_copied.len());
        let keys = self.keys.as_ref().map_or_else(String::new, |keys| {
            let (kept, without) = (keys.kept, keys.roles_without_key.len());
            format!("Existing API keys: {kept}. Users and hosts without one: {without}. ")
        });
        Text::line(format_args!(
            "{keys}Schedules paused: {paused}. Items not copied: {not_copied}."
        ))
    }
}
