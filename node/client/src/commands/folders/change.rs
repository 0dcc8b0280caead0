//! Applies or previews the change of `secret import` and `secret copy`, and shows what it does to each key.

use clap::Args;
use conclave_api_types::folders::{FolderChange, KeyAction, KeyChange};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::Id;
use reqwest::StatusCode;
use serde_json::json;

use super::key::warn_of_whitespace;
use super::route::{self, Outcome};
use crate::args::ids;
use crate::commands::journal::undo;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// The options of the commands that write several secrets.
#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// Replace the values of existing secrets. Their earlier versions are kept.
    #[arg(long, conflicts_with = "skip_existing")]
    overwrite: bool,
    /// Leave existing secrets unchanged, and add only the missing ones.
    #[arg(long)]
    skip_existing: bool,
    /// Preview the changes without applying them.
    #[arg(long)]
    dry_run: bool,
}

impl ChangeArgs {
    pub(super) async fn send(
        &self,
        session: &Session,
        folder: &Id,
        mut change: FolderChange,
    ) -> Result<Outcome, Failure> {
        (change.overwrite, change.skip_existing) = (self.overwrite, self.skip_existing);
        let response = route::post(session, folder, &change, self.dry_run).await?;
        if response.status == StatusCode::PAYLOAD_TOO_LARGE
            && let Some(file) = &change.file
        {
            let message =
                format!("{} is too large; split it into files of less than 3 MiB", file.name);
            return Err(Failure::new(Exit::Refused, message));
        }
        if response.status == StatusCode::CONFLICT {
            // Only a dry run returns the conflicts as a list.
            let preview = route::post(session, folder, &change, true).await?;
            require_no_conflicts(folder, &route::result(session, folder, preview).await?)?;
        }
        route::result(session, folder, response).await
    }

    /// A dry run fails if the change would.
    pub(super) fn show(
        &self,
        folder: &Id,
        result: &Outcome,
        output: OutputFormat,
    ) -> Result<(), Failure> {
        warn_of_whitespace(folder.identifier());
        for KeyChange { name, action, line, warning, .. } in &result.keys {
            if *action == KeyAction::Added {
                warn_of_whitespace(name);
            }
            let Some(warning) = warning else { continue };
            let line = line.map_or_default(|line| format!(" (line {line})"));
            print_note(format_args!("Warning: {name}{line}: {warning}"));
        }
        let document = json!({
            "folder": folder.identifier(),
            "dry_run": self.dry_run,
            "keys": result.keys,
            "warnings": result.warnings,
        });
        output.show(&document, || self.text(folder, &result.keys))?;
        undo::print_hint(result.undo_index);
        require_no_conflicts(folder, result)
    }

    fn text(&self, folder: &Id, keys: &[KeyChange]) -> Text {
        let rows = keys.iter().map(|key| vec![key.name.clone(), label(key).to_owned()]);
        let summary = format!("{}: {}.", ids::short(folder), tally(keys.iter().map(label)));
        let text = dry_run::table(&["KEY", "RESULT"], rows.collect()).then("").then(summary);
        if self.dry_run { text.then("Dry run. No changes were applied.") } else { text }
    }
}

fn label(key: &KeyChange) -> &'static str {
    match key.action {
        KeyAction::Added => "added",
        KeyAction::Changed => "changed",
        KeyAction::Unchanged => "unchanged",
        KeyAction::Skipped => "skipped",
        KeyAction::Conflict => "in conflict",
        KeyAction::Deleted => "deleted",
    }
}

/// How often each label occurs, such as "2 added, 1 changed".
pub(super) fn tally<'a>(labels: impl Iterator<Item = &'a str>) -> String {
    let mut labels: Vec<_> = labels.collect();
    labels.sort_unstable();
    let counts = labels.chunk_by(PartialEq::eq).map(|same| format!("{} {}", same.len(), same[0]));
    counts.collect::<Vec<_>>().join(", ")
}

fn require_no_conflicts(folder: &Id, result: &Outcome) -> Result<(), Failure> {
    let conflicts = result.keys.iter().filter(|key| matches!(key.action, KeyAction::Conflict));
    let names: Vec<_> = conflicts.map(|key| key.name.as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let message = format!(
        "nothing was written, because {} already has a value for {}; specify --overwrite to \
         replace existing values, or --skip-existing to keep them",
        ids::short(folder),
        names.join(", ")
    );
    Err(Failure::new(Exit::Refused, message))
}
