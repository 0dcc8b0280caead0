//! `conclave audit query` and `conclave audit tail`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal, stdout};

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use conclave_admin::audit::export::chain_record_line;
use conclave_api_types::audit::{ChainPage, ChainRecord};
use conclave_api_types::filters::{AuditFilter, RESULTS};
use conclave_client::terminal::output::{OutputFormat, print, print_note};
use conclave_client::terminal::progress::while_waiting;
use conclave_common::exit::{Exit, Failure};
use conclave_domain::model::audit::is_edge_source;
use conclave_operations::audit_terms;
use serde_json::Value;

use super::moves;
use crate::connection::Connection;
use crate::connection::config_arg::ConfigArg;
use crate::search::{Newest, TimeRange, check_folders, note_widening, parse_id, suggest_folder};

/// Arguments of `audit tail`.
#[derive(Debug, Args)]
pub struct TailArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Number of records to show.
    #[arg(short = 'n', long, default_value_t = 20)]
    lines: usize,
    /// Keep running and show new records as they arrive.
    #[arg(short, long)]
    follow: bool,
}

/// Arguments of `audit query`.
#[derive(Debug, Args)]
pub struct QueryArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Secret, folder (with a trailing slash), role or other resource that the request was about.
    #[arg(value_parser = parse_id, conflicts_with = "subject")]
    id: Option<String>,
    /// Filter by the name or numeric ID of the node that wrote the record.
    ///
    /// Over HTTPS, specifying a name also requires the read privilege on webservice:conjur/cluster.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    node: Option<String>,
    /// Filter by the role that sent the request, such as alice, user:alice or host/app/web.
    #[arg(long, value_name = "ROLE", value_parser = parse_id)]
    user: Option<String>,
    /// Filter by operation, such as read, write or authenticate. To select only the reads of secret values, use fetch.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    operation: Option<String>,
    /// Filter by event type, such as authn, fetch or policy.
    #[arg(long = "type", value_name = "TYPE", value_parser = NonEmptyStringValueParser::new())]
    event_type: Option<String>,
    /// Search the message and client address for all of these words, ignoring case.
    #[arg(long, value_name = "WORDS", value_parser = NonEmptyStringValueParser::new())]
    search: Option<String>,
    /// Exclude page views in the web console. Failures and reads of secret values are still shown.
    #[arg(long)]
    hide_page_views: bool,
    /// Filter by result.
    #[arg(long, value_parser = RESULTS)]
    result: Option<String>,
    /// Same as the ID argument.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    subject: Option<String>,
    /// Filter by request ID.
    #[arg(long, value_name = "ID", value_parser = NonEmptyStringValueParser::new())]
    request: Option<String>,
    #[command(flatten)]
    times: TimeRange,
    /// Maximum number of records to show, starting with the oldest, or 0 to show all records.
    #[arg(long, default_value_t = 1000)]
    limit: u64,
}

pub(crate) async fn query(args: QueryArgs, output: OutputFormat) -> Result<(), Failure> {
    let QueryArgs { config, node, times, limit, .. } = args;
    let (since, until) = times.bounds()?;
    let mut connection = Connection::open(&config).await?;
    let node = match node {
        Some(node) => Some(node_id(&mut connection, &node).await?),
        None => None,
    };
    let mut filter = AuditFilter {
        from: 0,
        node,
        user: args.user,
        operation: args.operation,
        result: args.result,
        subject: args.id.or(args.subject),
        request: args.request,
        since,
        until,
        msgid: args.event_type,
        words: args.search,
        hide_page_views: args.hide_page_views,
    };
    let names = node_names(&mut connection, output).await;
    let (mut shown, mut former_ids) = (0, BTreeSet::new());
    loop {
        let search = Box::pin(next_matches(&mut connection, filter.clone()));
        let page = while_waiting("Searching the audit trail", search).await;
        if filter.from == 0 && !page.as_ref().is_ok_and(|page| !page.records.is_empty()) {
            audit_terms::check(&filter).map_err(|message| Failure::new(Exit::Usage, message))?;
        }
        let page = page?;
        if filter.from == 0 {
            note_widening(filter.subject.as_deref(), filter.user.as_deref(), page.has_folder);
            former_ids = moves::former_ids(&mut connection, &filter, page.has_folder).await?;
        }
        if page.has_expired {
            print_note(
                "The results may be incomplete, because older records in this time range have been \
                 deleted (audit.retention_days). Archives are not searched.",
            );
        }
        for record in &page.records {
            if limit != 0 && shown == limit {
                print_note(format_args!(
                    "Output truncated to the oldest matching records (--limit {limit}). Use \
                     --limit 0 to show all records, or narrow the search with --since."
                ));
                moves::note(&former_ids);
                return Ok(());
            }
            show(record, &names, output)?;
            shown += 1;
        }
        let Some(next) = page.next else { break };
        filter.from = next;
    }
    if shown == 0 {
        print_note("No matching audit records.");
        suggest_folder(filter.subject.as_deref());
        if matches!(connection, Connection::Https(..)) {
            print_note(
                "Only your account was searched. To include cluster operations, use --config on a node.",
            );
        }
    }
    moves::note(&former_ids);
    Ok(())
}

/// The next page that has records, or else the last page.
async fn next_matches(
    connection: &mut Connection,
    mut filter: AuditFilter,
) -> Result<ChainPage, Failure> {
    let mut has_expired = false;
    loop {
        let page = connection.audit(&filter).await?;
        check_folders(filter.subject.as_deref(), filter.user.as_deref(), page.has_folder)?;
        has_expired |= page.has_expired;
        match page.next.filter(|_| page.records.is_empty()) {
            Some(next) => filter.from = next,
            None => return Ok(ChainPage { has_expired, ..page }),
        }
    }
}

/// A number is not looked up, because the records of a removed node remain.
async fn node_id(connection: &mut Connection, node: &str) -> Result<u64, Failure> {
    if let Ok(id) = node.parse() {
        return Ok(id);
    }
    let members = connection.status().await?.members;
    members.iter().find(|member| member.name == node).map(|member| member.id).ok_or_else(|| {
        let message = format!(
            "unknown node {node:?}; specify a name shown by `conclave cluster members`, or a \
             numeric ID"
        );
        Failure::new(Exit::Usage, message)
    })
}

pub(crate) async fn tail(args: TailArgs, output: OutputFormat) -> Result<(), Failure> {
    let mut connection = Connection::open(&args.config).await?;
    let last =
        connection.audit(&AuditFilter { from: u64::MAX, ..AuditFilter::default() }).await?.last;
    let names = node_names(&mut connection, output).await;
    let mut next = 0;
    let newest = Newest::find(args.lines, (0, last), async |range, found| {
        let keep = |record: ChainRecord| {
            if range.contains(&record.number) {
                found.push(record);
            }
            Ok(())
        };
        let end = read_to_end(&mut connection, *range.start(), keep).await?;
        // Later ranges skip what has arrived since the first.
        if *range.end() == u64::MAX {
            next = end;
        }
        Ok(())
    });
    newest.await?.items.iter().try_for_each(|record| show(record, &names, output))?;
    if !args.follow {
        return Ok(());
    }
    loop {
        connection.wait_for_audit_records().await?;
        next = read_to_end(&mut connection, next, |record| show(&record, &names, output)).await?;
    }
}

/// Visits the records from number `from` on, and returns the number at which to continue.
async fn read_to_end(
    connection: &mut Connection,
    mut from: u64,
    mut visit: impl FnMut(ChainRecord) -> Result<(), Failure>,
) -> Result<u64, Failure> {
    loop {
        let page = connection.audit(&AuditFilter { from, ..AuditFilter::default() }).await?;
        page.records.into_iter().try_for_each(&mut visit)?;
        // Behind a load balancer, this node may have fewer records than the previous one.
        let Some(next) = page.next else { return Ok(from.max(page.last + 1)) };
        from = next;
    }
}

type NodeNames = BTreeMap<u64, String>;

/// Empty for scripts, which parse the IDs, and for callers that may not list the members.
async fn node_names(connection: &mut Connection, output: OutputFormat) -> NodeNames {
    if matches!(output, OutputFormat::Json) || !stdout().is_terminal() {
        return NodeNames::new();
    }
    if let Connection::Https(operator, _) = connection
        && !operator.may_view_cluster().await
    {
        return NodeNames::new();
    }
    let members = connection.status().await.map_or_default(|status| status.members);
    members.into_iter().map(|member| (member.id, member.name)).collect()
}

/// Prints a record: one readable line, or with `--output json` a line like that of an export.
fn show(record: &ChainRecord, names: &NodeNames, output: OutputFormat) -> Result<(), Failure> {
    if matches!(output, OutputFormat::Json) {
        return print(chain_record_line(record));
    }
    let ChainRecord { number, node, .. } = record;
    // The message of an edge's record begins with the name of the edge.
    let kind = if is_edge_source(*node) { "edge" } else { "node" };
    let node = names.get(node).cloned().unwrap_or_else(|| format!("{kind} {node}"));
    let value: Value = serde_json::from_str(&record.text).unwrap_or_default();
    let text = |field: &str| value[field].as_str().unwrap_or_default().to_owned();
    let shown = if let Some(gap) = value.get("gap") {
        format!("{number} {node} has lost its records {} to {}", gap["from"], gap["to"])
    } else if let Some(checkpoint) = value.get("checkpoint") {
        format!("{number} signed checkpoint for the records up to {}", checkpoint["number"])
    } else {
        let (at, message) = (text("at"), text("message"));
        // Conjur's sentence for a refused policy load does not include the user.
        let lacks_user = message.starts_with("Failed to load policy");
        let user = if lacks_user { format!(" (user {})", text("user")) } else { String::new() };
        format!("{number} {at} {node} {} {message}{user}", text("result"))
    };
    print(shown)
}
