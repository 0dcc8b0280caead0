//! What the operator must review after an import or its preview.

use conclave_common::text::Text;
use serde_json::{Value, json};

use crate::output::print_note;

pub(super) struct Report {
    /// The kinds of data that no import from this source copies. They are not counted.
    pub(super) never_copied: &'static str,
    pub(super) not_copied: Vec<String>,
    pub(super) only_here: Vec<String>,
    pub(super) paused: Vec<String>,
}

impl Report {
    pub(super) fn print_notes(&self) {
        print_note(format_args!("never copied: {}", self.never_copied));
        for (label, items) in [
            ("not copied", &self.not_copied),
            ("not in the source", &self.only_here),
            ("schedule paused", &self.paused),
        ] {
            for item in items {
                print_note(format_args!("{label}: {item}"));
            }
        }
        if !self.paused.is_empty() {
            print_note("After you retire the source, run `conclave import --resume-schedules`.");
        }
    }

    pub(super) fn added_to(&self, mut result: Value) -> Value {
        result["never_copied"] = json!(self.never_copied);
        result["not_copied"] = json!(self.not_copied);
        result["only_here"] = json!(self.only_here);
        result["paused"] = json!(self.paused);
        result
    }

    pub(super) fn last_line(&self) -> Text {
        let (paused, not_copied) = (self.paused.len(), self.not_copied.len());
        Text::line(format_args!("Schedules paused: {paused}. Items not copied: {not_copied}."))
    }
}
