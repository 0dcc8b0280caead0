//! `conclave cluster keys exposed`, `keys revoke` and `keys dismiss`: the secrets that remain to be rotated after a theft.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use conclave_client::terminal::output::OutputFormat;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_operations::exposure::{Filter, Group, Kind, Report, Selection};
use conclave_operations::{DismissExposed, ListExposed, RevokeExposed};
use serde_json::json;

use crate::connection::config_arg::ConfigArg;
use crate::connection::{Connection, send};

const DEFAULT_LIMIT: usize = 100;

/// Arguments of `keys exposed`.
#[derive(Debug, Args)]
pub struct ExposedArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// List the IDs of the secrets of this kind.
    #[arg(long, value_parser = kind_parser(), hide_possible_values = true)]
    kind: Option<Kind>,
    /// Include only the secrets of this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
    /// Maximum number of IDs to list for each kind. Defaults to 100 with --kind, and to 0 otherwise.
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Exit with code 1 if any matching secret is still exposed.
    #[arg(long)]
    check: bool,
}

#[derive(Debug, Args)]
struct ScopeArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// Kind of secret, as shown by `keys exposed`.
    #[arg(value_parser = kind_parser(), hide_possible_values = true)]
    kind: Kind,
    /// Include only the secrets of this account.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
}

/// Arguments of `keys dismiss`.
#[derive(Debug, Args)]
pub struct DismissArgs {
    #[command(flatten)]
    scope: ScopeArgs,
    /// IDs, as shown by `keys exposed --kind KIND`.
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
}

/// Arguments of `keys revoke`.
#[derive(Debug, Args)]
pub struct RevokeArgs {
    #[command(flatten)]
    scope: ScopeArgs,
    /// IDs, as shown by `keys exposed --kind KIND`.
    #[arg(value_name = "ID", required_unless_present = "all")]
    ids: Vec<String>,
    /// Revoke all exposed secrets of this kind.
    #[arg(long, conflicts_with = "ids")]
    all: bool,
}

fn kind_parser() -> impl TypedValueParser<Value = Kind> {
    PossibleValuesParser::new(Kind::ALL.iter().map(|kind| kind.name()))
        .try_map(|name| serde_json::from_value::<Kind>(name.into()))
}

pub(crate) async fn exposed(args: ExposedArgs, output: OutputFormat) -> Result<(), Failure> {
    let limit = args.limit.unwrap_or(if args.kind.is_some() { DEFAULT_LIMIT } else { 0 });
    let filter = Filter { kind: args.kind, account: args.account };
    let report = send(&args.config, &ListExposed { filter, limit }).await?;
    output.show(&report, || text(&report))?;
    if args.check && report.total > 0 {
        return Err(Failure::new(Exit::Failed, "some exposed secrets have not been rotated"));
    }
    Ok(())
}

/// The counts, as `keys rotate-all` prints them. The rotation has succeeded even if they are unavailable.
pub async fn summary(connection: &mut Connection) -> Text {
    match connection.send(&ListExposed { filter: Filter::default(), limit: 0 }).await {
        Ok(report) => text(&report),
        Err(failure) => Text::line(format_args!("Cannot list the exposed secrets: {failure}")),
    }
}

pub(crate) async fn dismiss(args: DismissArgs, output: OutputFormat) -> Result<(), Failure> {
    let ScopeArgs { config, kind, account } = args.scope;
    let selection = Selection { kind, account, ids: Some(args.ids) };
    let count = send(&config, &DismissExposed { selection }).await?.count;
    output.show(&json!({ "dismissed": count }), || format!("Secrets dismissed: {count}"))
}

pub(crate) async fn revoke(args: RevokeArgs, output: OutputFormat) -> Result<(), Failure> {
    let ScopeArgs { config, kind, account } = args.scope;
    let selection = Selection { kind, account, ids: (!args.all).then_some(args.ids) };
    let count = send(&config, &RevokeExposed { selection }).await?.count;
    output.show(&json!({ "revoked": count }), || format!("Secrets revoked: {count}"))
}

fn text(report: &Report) -> Text {
    let Some(since) = &report.since else {
        return Text::line(
            "No secrets are listed as exposed, because `conclave cluster keys rotate-all` has not been run.",
        );
    };
    if report.total == 0 {
        return Text::line(format_args!(
            "No matching secrets from before {since} remain to be rotated."
        ));
    }
    let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
    let (mut counts, mut ids) =
        (vec![row(["KIND", "COUNT", "ACTION"])], vec![row(["KIND", "ACCOUNT", "ID"])]);
    for Group { kind, count, remedy, items } in &report.kinds {
        counts.push(row([kind.name(), &count.to_string(), remedy]));
        ids.extend(
            items
                .iter()
                .map(|item| row([kind.name(), item.account.as_deref().unwrap_or("-"), &item.id])),
        );
    }
    let text = Text::line(format_args!(
        "These secrets have not changed since {since}. Rotate them in this order:"
    ))
    .then(Text::table(&counts));
    match ids.len() - 1 {
        0 => text.then("To list the IDs, run `conclave cluster keys exposed --kind KIND`."),
        shown if shown == report.total => text.then("").then(Text::table(&ids)),
        shown => text
            .then("")
            .then(Text::table(&ids))
            .then(format_args!("Showing {shown} of {}. Use --limit to list more.", report.total)),
    }
}
