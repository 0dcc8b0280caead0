//! `conclave history`: shows who changed what, and when.

use clap::Args;
use clap::builder::PossibleValuesParser;
use conclave_api_types::event_types::EVENT_TYPES;
use conclave_api_types::filters::HistoryFilter;
use conclave_client::events::text::event_line;
use conclave_client::terminal::output::{OutputFormat, print, print_note};
use conclave_client::terminal::progress::while_waiting;
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::results::HistoryItem;

use crate::connection::Connection;
use crate::connection::config_arg::ConfigArg;
use crate::search::{Newest, TimeRange, check_folders, note_widening, parse_id, suggest_folder};

/// Arguments of `history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Secret, folder (with a trailing slash), role or other resource whose changes to show.
    #[arg(value_parser = parse_id, conflicts_with = "resource")]
    id: Option<String>,
    /// Same as the ID argument.
    #[arg(short, long, value_name = "ID", value_parser = parse_id)]
    resource: Option<String>,
    /// Filter by the role that made the change, such as alice, user:alice or host/app/web.
    #[arg(long, value_name = "ROLE", value_parser = parse_id)]
    role: Option<String>,
    /// Filter by event type, such as secret-version-added.
    #[arg(long, value_name = "TYPE", hide_possible_values = true)]
    #[arg(value_parser = PossibleValuesParser::new(EVENT_TYPES.as_slice()))]
    event: Option<String>,
    #[command(flatten)]
    times: TimeRange,
    /// First log index to include. API responses report their log index in the X-Conclave-Index header.
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Last log index to include.
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
    /// Number of most recent changes to show, or 0 to show all changes.
    #[arg(short = 'n', long, default_value_t = 100)]
    limit: usize,
}

/// Runs `conclave history`.
///
/// # Errors
/// When no node answers.
pub async fn history(args: HistoryArgs, output: OutputFormat) -> Result<(), Failure> {
    let (since, until) = args.times.bounds()?;
    let HistoryArgs { id, resource, role, event, to, limit, .. } = args;
    let about = id.or(resource);
    let from = args.from.unwrap_or(0);
    if let Some(to) = to.filter(|to| *to < from) {
        let message = format!("--from ({from}) must not be greater than --to ({to})");
        return Err(Failure::new(Exit::Usage, message));
    }
    let filter = HistoryFilter { from, from_event: 0, to, role, about, event, since, until };
    let mut connection = Connection::open(&args.config).await?;
    let extent = connection.history(&HistoryFilter { to: Some(0), ..filter.clone() }).await;
    let extent = extent.map_err(with_alternatives)?;
    note_widening(filter.about.as_deref(), filter.role.as_deref(), extent.has_folder);
    if extent.has_expired {
        print_note(format_args!(
            "The results may be incomplete, because the changes before log index {} have expired \
             (history.retention_days, history.entries_max).",
            extent.oldest.unwrap_or(extent.last + 1)
        ));
    } else if let Some(oldest) =
        extent.oldest.filter(|oldest| args.from.is_some() && from < *oldest)
    {
        print_note(format_args!("The retained history starts at log index {oldest}."));
    }
    if limit == 0 {
        return read_to_end(&mut connection, filter, |entry| show(&entry, output)).await;
    }
    let range = (from.max(extent.oldest.unwrap_or(0)), extent.last.min(to.unwrap_or(u64::MAX)));
    let newest = Newest::find(limit, range, async |range, found| {
        let keep = |entry| {
            found.push(entry);
            Ok(())
        };
        let (from, end) = range.into_inner();
        let to = to.into_iter().chain((end < u64::MAX).then_some(end)).min();
        read_to_end(&mut connection, HistoryFilter { from, to, ..filter.clone() }, keep).await
    });
    let newest = while_waiting("Searching the history", Box::pin(newest)).await?;
    newest.items.iter().try_for_each(|entry| show(entry, output))?;
    if newest.is_truncated {
        print_note(format_args!(
            "Output truncated to the most recent changes (--limit {limit}). Use --limit 0 to show \
             all changes."
        ));
    } else if newest.items.is_empty() {
        print_note("No matching changes.");
        suggest_folder(filter.about.as_deref());
    }
    Ok(())
}

/// Most developers lack the privilege for the history, but can see the changes of their own secrets.
fn with_alternatives(failure: Failure) -> Failure {
    if !matches!(failure.exit, Exit::Forbidden | Exit::NotFound) {
        return failure;
    }
    let hint = "Without that privilege, `conclave undo` lists the recent changes that you can undo, \
                and `conclave secret versions ID` lists the versions of a secret.";
    Failure::with_text(failure.exit, &Text::document(&failure.message).then(hint))
}

/// Visits the matching entries, and joins those that took several pages.
async fn read_to_end(
    connection: &mut Connection,
    mut filter: HistoryFilter,
    mut visit: impl FnMut(HistoryItem) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut pending: Option<HistoryItem> = None;
    loop {
        let page = connection.history(&filter).await?;
        check_folders(filter.about.as_deref(), filter.role.as_deref(), page.has_folder)?;
        for entry in page.entries {
            if let Some(start) = pending.as_mut().filter(|start| start.index == entry.index) {
                start.events.extend(entry.events);
            } else if let Some(complete) = pending.replace(entry) {
                visit(complete)?;
            }
        }
        let Some(next) = page.next else { return pending.map_or(Ok(()), visit) };
        (filter.from, filter.from_event) = (next, page.next_event);
    }
}

/// Prints an entry and its events, one line each; with `--output json`, one object per line.
fn show(entry: &HistoryItem, output: OutputFormat) -> Result<(), Failure> {
    if matches!(output, OutputFormat::Json) {
        return print(serde_json::to_string(entry).context(Exit::Failed, "cannot write JSON")?);
    }
    print(entry_text(entry, ""))
}

/// An entry and its events, with a note at the end of the first line.
pub(super) fn entry_text(entry: &HistoryItem, note: &str) -> Text {
    let mut text = format!("{} {}", entry.index, entry.at);
    let is_hidden = entry.request_id.is_empty();
    let unnamed =
        if is_hidden { "a role in another account" } else { "the cluster or its operator" };
    text.extend([" ", entry.role.as_deref().unwrap_or(unnamed)]);
    if !entry.client_ip.is_empty() {
        text.extend([" at ", &entry.client_ip]);
    }
    let events = entry.events.iter().map(|event| event_line(&event.event, &event.fields));
    Text::line(text + note).then(Text::lines(events))
}
