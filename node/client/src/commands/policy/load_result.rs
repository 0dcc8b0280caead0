//! Prints the response to the load of a policy file, or to its dry run.

use conclave_common::exit::Failure;
use conclave_common::text::Text;
use serde_json::Value;

use super::{impact, load_warnings};
use crate::args::ids::label;
use crate::commands::journal::undo;
use crate::routes::dry_run;
use crate::terminal::output::{self, OutputFormat, print_note};

/// A request that has succeeded.
pub(super) struct Outcome<'a> {
    pub(super) branch: &'a str,
    /// What was done to the policy, such as "Loaded".
    pub(super) done: &'a str,
    pub(super) is_dry_run: bool,
    pub(super) undo_index: Option<u64>,
}

impl Outcome<'_> {
    /// Like Conjur's clients, this prints the response itself unless `is_summary`, because scripts read API keys from it.
    pub(super) fn show(
        &self,
        mut response: Value,
        warnings: &[String],
        is_summary: bool,
        output: OutputFormat,
    ) -> Result<(), Failure> {
        let impact =
            impact::of(&response).map(|impact| impact::describe(&impact, !self.is_dry_run));
        if self.is_dry_run && is_summary {
            load_warnings::print(warnings);
            let impact = impact.map(|impact| Text::line("").then(impact));
            return output::print(
                dry_run::summary(self.branch, &response).then(impact.unwrap_or_default()),
            );
        }
        if !self.is_dry_run {
            let version = is_summary.then(|| format!(" (version {})", response["version"]));
            let (done, branch) = (self.done, self.branch);
            print_note(format_args!("{done} policy '{branch}'{}", version.unwrap_or_default()));
        }
        if let Some(impact) = impact {
            print_note(impact);
        }
        undo::print_hint(self.undo_index);
        load_warnings::print(warnings);
        if is_summary {
            return output::print(api_keys(&response));
        }
        if let (OutputFormat::Text, Some(fields)) = (output, response.as_object_mut()) {
            fields.retain(|name, _| name != "impact");
        }
        output.show(&response, || output::pretty_json(&response))
    }
}

fn api_keys(response: &Value) -> Text {
    let created = response["created_roles"].as_object().into_iter().flatten();
    let rows: Vec<_> = created
        .map(|(id, role)| vec![label(id), role["api_key"].as_str().unwrap_or("-").to_owned()])
        .collect();
    if rows.is_empty() {
        return Text::default();
    }
    Text::line("Store the API keys of the new roles, because they are displayed only once:")
        .then(dry_run::table(&["ROLE", "API KEY"], rows))
}
