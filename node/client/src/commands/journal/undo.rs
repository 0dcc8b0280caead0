//! `undo`: lists recent changes to secrets and policies, and reverts one.

use clap::Args;
use conclave_api_types::journal::RowDifference;
use conclave_api_types::undo::{
    SecretChange, TrashItem, UndoConflict, UndoDetails, UndoEntry, UndoList, UndoResult,
};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::Method;
use serde::Deserialize;

use super::{row_differences, secret_changes};
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, LARGE_CHANGE_DEADLINE, escape_segment, parse_response};
use crate::args::ids::{label, without_account};
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note, show_typed, with_hint};
use crate::terminal::progress::while_waiting;

/// Arguments of `undo`.
#[derive(Debug, Args)]
pub struct UndoArgs {
    /// Index of the change to revert. If omitted, lists the changes that you can undo.
    index: Option<u64>,
    /// Preview the undo without applying it.
    #[arg(long, requires = "index")]
    dry_run: bool,
    /// Show all secrets and records of the change, without undoing it.
    #[arg(long, requires = "index", conflicts_with = "dry_run")]
    show: bool,
    /// Maximum number of changes to list.
    #[arg(short, long, default_value_t = 20, conflicts_with = "index", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

/// `conclave undo`.
///
/// # Errors
/// When the server refuses.
pub async fn undo(args: UndoArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let path = format!("/undo/{}", escape_segment(session.api.account()));
    let Some(index) = args.index else {
        return list(&session, &path, args.limit as usize, output).await;
    };
    if args.show {
        let shown = show(&session, &format!("{path}/{index}"), output).await;
        return shown.map_err(|failure| {
            if failure.exit != Exit::NotFound {
                return failure;
            }
            let message = format!(
                "change {index} does not exist, or is not visible to you; to list the changes, run \
                 `conclave undo`"
            );
            Failure::new(Exit::NotFound, message)
        });
    }
    let request = ClientRequest::new(Method::POST, format!("{path}/{index}"))
        .query_opt("dryRun", args.dry_run.then_some(true))
        .timeout(LARGE_CHANGE_DEADLINE)
        .retry(if args.dry_run { Retry::Always } else { Retry::WithIdempotencyKey });
    let sent = Box::pin(session.api.send(Caller::Token(&session.token), request));
    let label = if args.dry_run { "Previewing the undo" } else { "Undoing the change" };
    let response = while_waiting(label, sent).await?;
    if let Ok(Refusal { conflicts }) = serde_json::from_slice(&response.body) {
        let lines = conflicts.iter().map(|conflict| format!("  {}", conflict.message));
        return Err(with_hint(&response.to_failure(), Text::lines(lines)));
    }
    show_typed(&parse_response(&response.success()?)?, output, |result| result_text(&result))
}

/// Prints the command that reverts a change, if the server has named one.
pub(crate) fn print_hint(index: Option<u64>) {
    if let Some(index) = index {
        print_note(format_args!("To revert this change, run: conclave undo {index}"));
    }
}

#[derive(Deserialize)]
struct Refusal {
    conflicts: Vec<UndoConflict>,
}

async fn list(
    session: &Session,
    path: &str,
    limit: usize,
    output: OutputFormat,
) -> Result<(), Failure> {
    let (mut entries, mut before) = (Vec::new(), None);
    let undo_days = loop {
        let request = ClientRequest::new(Method::GET, path)
            .query("limit", &(limit - entries.len()).min(1000).to_string())
            .query_opt("before", before);
        let response = session.api.send(Caller::Token(&session.token), request).await?;
        let page: UndoList = parse_response(&response.success()?)?;
        entries.extend(page.entries);
        before = page.next;
        if before.is_none() || entries.len() >= limit {
            break page.undo_days;
        }
    };
    let head = ["INDEX", "TIME", "ACTOR", "ACTION", "ADDED", "CHANGED", "REMOVED", "RESOURCES"];
    output.show(&entries, || {
        if entries.is_empty() {
            Text::default()
        } else {
            dry_run::table(&head, entries.iter().map(entry_row).collect())
        }
    })?;
    if undo_days == 0 {
        print_note("Undo is disabled because history.undo_days is 0.");
    } else if entries.is_empty() {
        print_note("There are no changes that you can undo.");
    } else if before.is_some() {
        print_note("To list older changes, increase --limit.");
    }
    if entries.iter().any(|entry| entry.resource_count > entry.resources.len()) {
        print_note("To see all resources of a change, run: conclave undo INDEX --show");
    }
    Ok(())
}

async fn show(session: &Session, path: &str, output: OutputFormat) -> Result<(), Failure> {
    let page = async |offset: usize| -> Result<UndoDetails, Failure> {
        let request = ClientRequest::new(Method::GET, path)
            .query("limit", "1000")
            .query("offset", &offset.to_string());
        parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
    };
    let mut details = page(0).await?;
    for offset in (1000..details.count).step_by(1000) {
        details.rows.extend(page(offset).await?.rows);
    }
    output.show(&details, || {
        let UndoDetails { entry, secrets, rows, .. } = &details;
        let actor = entry.actor.as_deref().map_or("the system", without_account);
        Text::line(format_args!("Change {} by {actor} at {}", entry.index, entry.at))
            .then(action(entry))
            .then(contents(secrets, secret_changes::done, rows))
    })
}

/// The table of secrets, if the change has one, replaces the rows of their resources.
fn contents(
    secrets: &[SecretChange],
    table: fn(&[SecretChange]) -> Text,
    rows: &[RowDifference],
) -> Text {
    let mut text = Text::default();
    if !secrets.is_empty() {
        text = text.then("").then(table(secrets));
    }
    let rows = rows.iter().filter(|row| secrets.is_empty() || row.kind != "resource");
    let rows: Vec<_> = rows.cloned().collect();
    if rows.is_empty() { text } else { text.then("").then(row_differences::table(&rows)) }
}

fn action(entry: &UndoEntry) -> String {
    match (&entry.summary, &entry.policy, entry.undoes) {
        (Some(summary), ..) => summary.clone(),
        (None, Some(policy), _) => format!("Loaded {}", without_account(policy)),
        (None, None, Some(index)) => format!("Undid change {index}"),
        (None, None, None) => "API request".to_owned(),
    }
}

fn entry_row(entry: &UndoEntry) -> Vec<String> {
    let named: Vec<_> = entry.resources.iter().map(|id| label(id)).collect();
    let resources = match entry.resource_count.saturating_sub(named.len()) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    };
    let actor = entry.actor.as_deref().map_or("-", without_account).to_owned();
    let [added, changed, removed] =
        [entry.added, entry.changed, entry.removed].map(|count| count.to_string());
    vec![
        entry.index.to_string(),
        entry.at.clone(),
        actor,
        action(entry),
        added,
        changed,
        removed,
        resources,
    ]
}

fn result_text(result: &UndoResult) -> Text {
    let entry = result.undoes;
    let mut text = Text::line(match result.index {
        Some(index) => {
            format!("Reverted change {entry}. To apply it again, run: conclave undo {index}")
        }
        None => format!("Dry run for undoing change {entry}. No changes were applied."),
    });
    text = text.then(contents(&result.secrets, secret_changes::reverted, &result.rows));
    if !result.skipped.is_empty() {
        text = text.then("").then("Not reverted:").then(row_differences::skipped(&result.skipped));
    }
    if result.skipped_hidden > 0 {
        text = text.then("").then(format!(
            "Not reverted because they belong to other branches or accounts: {} more",
            result.skipped_hidden
        ));
    }
    if result.skipped_hidden > 0 || result.skipped.iter().any(|row| row.reason == "forbidden") {
        text = text.then(format!(
            "To revert the remaining records, ask a role that has the privileges to run: conclave undo {entry}"
        ));
    }
    let lists = [
        ("restore", &result.restored),
        ("skip (superseded)", &result.superseded),
        ("move to trash", &result.trashed),
    ];
    let items =
        lists.iter().flat_map(|(action, items)| items.iter().map(|item| item_row(action, item)));
    let items: Vec<_> = items.collect();
    if !items.is_empty() {
        text = text.then("").then(dry_run::table(&["ACTION", "RESOURCE", "DATA"], items));
    }
    if result.is_truncated {
        text = text.then(
            "The output is truncated. The undo also applies to the items that are not listed.",
        );
    }
    match &result.access {
        Some(access) => dry_run::with_access_changes(text, access),
        None => text,
    }
}

fn item_row(action: &str, item: &TrashItem) -> Vec<String> {
    let (count, plural) = (item.count, if item.count == 1 { "" } else { "s" });
    let data = match item.kind.as_str() {
        "value" => format!("{count} version{plural}"),
        "host-factory-token" => format!("{count} host factory token{plural}"),
        "secret-id" => format!("{count} secret ID{plural}"),
        "api-key" => "API key".to_owned(),
        "password" => "password".to_owned(),
        "kv-versions" => "KV version history".to_owned(),
        "kv-metadata" => "KV custom metadata".to_owned(),
        "kv-settings" => "KV settings".to_owned(),
        other => format!("{other} configuration"),
    };
    vec![action.to_owned(), item.id.as_deref().map_or("-", without_account).to_owned(), data]
}
