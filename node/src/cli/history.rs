//! `conclave history`: shows the changes in the cluster, as stored by the node on this machine.

use std::collections::VecDeque;

use clap::Args;
use conclave_client::output::{OutputFormat, print, print_note};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_server::admin::client;
use conclave_server::operations::history::{HistoryFilter, HistoryItem};
use serde_json::Value;

use super::config_arg::ConfigArg;

/// Arguments of `history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Only changes of this resource or role; account and kind are optional.
    #[arg(short, long, value_name = "ID")]
    resource: Option<String>,
    /// Only changes made by this role.
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// Only events with this name, such as secret-version-added.
    #[arg(long, value_name = "NAME")]
    event: Option<String>,
    /// Only changes from this time on, such as 2026-11-22 or 2026-11-22T05:00:00Z.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only changes before this time.
    #[arg(long, value_name = "TIME")]
    until: Option<String>,
    /// Only changes from this log index on; responses have theirs in the header X-Conclave-Index.
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Only changes up to this log index.
    #[arg(long, value_name = "INDEX")]
    to: Option<u64>,
    /// Show the newest N changes; 0 for all.
    #[arg(short = 'n', long, default_value_t = 100)]
    limit: usize,
}

/// Runs `conclave history`.
///
/// # Errors
/// When no node answers.
pub async fn history(args: HistoryArgs, output: OutputFormat) -> Result<(), Failure> {
    let data = args.config.load()?.node.data;
    let mut filter = HistoryFilter {
        from: args.from.unwrap_or(0),
        to: args.to,
        role: args.role,
        about: args.resource,
        event: args.event,
        since: args.since,
        until: args.until,
    };
    let mut found = VecDeque::new();
    let mut oldest;
    loop {
        let page = client::history(&data, &filter).await?;
        oldest = page.oldest;
        for entry in page.entries {
            if args.limit == 0 {
                show(&entry, output)?;
                continue;
            }
            found.push_back(entry);
            if found.len() > args.limit {
                found.pop_front();
            }
        }
        let Some(next) = page.next else { break };
        filter.from = next;
    }
    for entry in &found {
        show(entry, output)?;
    }
    if let Some(oldest) = oldest.filter(|oldest| args.from.is_some_and(|from| from < *oldest)) {
        print_note(format_args!("There is no history before log index {oldest}: it has expired"));
    }
    Ok(())
}

/// Prints an entry and its events, one line each; with `--output json`, one object per line.
fn show(entry: &HistoryItem, output: OutputFormat) -> Result<(), Failure> {
    if matches!(output, OutputFormat::Json) {
        return print(serde_json::to_string(entry).context(Exit::Failed, "cannot write JSON")?);
    }
    let mut text = format!("{} {}", entry.index, entry.at);
    text.extend([" ", entry.role.as_deref().unwrap_or("the cluster or its operator")]);
    if !entry.client_ip.is_empty() {
        text.extend([" at ", &entry.client_ip]);
    }
    let events = entry.events.iter().map(|event| {
        let mut text = format!("    {}", event.event);
        for (name, value) in &event.fields {
            let value = if let Some(values) = value.as_array() {
                values.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")
            } else {
                value.as_str().map_or_else(|| value.to_string(), str::to_owned)
            };
            text.extend(["  ", name, " ", &value]);
        }
        text
    });
    print(Text::line(text).then(Text::lines(events)))
}
