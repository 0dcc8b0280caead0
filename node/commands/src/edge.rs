//! `conclave edge …`: the operator's commands for edges. The server's program adds `join`.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use conclave_admin::seed;
use conclave_client::rotation_check::{Remaining, RotationCheck};
use conclave_client::terminal::output::{OutputFormat, print_verbatim_line, refuse_journal};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::{Text, shell_word};
use conclave_operations::edge::{EdgeSummary, RevokedEdge, SEED_MINUTES, SEED_MINUTES_MAX};
use conclave_operations::{AddEdge, ListEdges, RemoveEdge, RevokeEdge};
use serde_json::json;
use zeroize::Zeroizing;

use crate::connection::config_arg::ConfigArg;
use crate::connection::{CLUSTER_HELP, OPERATE_HELP, send};
use crate::terminal::stdout::is_stdout;

/// The `edge` commands that a member of the cluster carries out.
#[derive(Debug, Subcommand)]
pub enum EdgeCommand {
    /// Add an edge, and create the single-use seed file with which its machine joins.
    ///
    /// An edge is a host, which is created if it does not exist. It receives the secrets that this host may fetch,
    /// and can log in the hosts on which it has the serve privilege. Over HTTPS, you need the update privilege on a
    /// host that already exists.
    #[command(after_help = format!("\
Examples:
  conclave edge add branch --names branch.example.com --out branch.seed
  conclave grant host:branch shop/prod/                     # the secrets that it receives
  conclave grant host:branch policy:shop --privilege serve  # the hosts that can log in to it

{OPERATE_HELP}"))]
    Add(AddArgs),
    /// List the edges with their state, lag and version.
    #[command(after_help = CLUSTER_HELP)]
    List(ConfigArg),
    /// Revoke the key of an edge, and list the secrets and credentials that you must rotate.
    ///
    /// Use this command if the machine is lost or stolen. Run it again to see what remains to be rotated. Over HTTPS,
    /// the list requires the read privilege on webservice:conjur/audit.
    #[command(after_help = format!("\
Examples:
  conclave edge revoke branch
  conclave edge revoke branch --check  # fails until everything has been rotated

{OPERATE_HELP}"))]
    Revoke(RevokeArgs),
    /// Remove an edge. Its host and the privileges of that host remain.
    ///
    /// Afterward, `conclave edge revoke` can no longer tell which credentials have been replaced.
    #[command(after_help = format!("\
Examples:
  conclave edge remove branch
  conclave edge remove branch --force  # an edge that has joined and is not revoked

{OPERATE_HELP}"))]
    Remove(RemoveArgs),
}

/// The arguments that select an edge.
#[derive(Debug, Args)]
pub struct HostArgs {
    #[command(flatten)]
    config: ConfigArg,
    /// ID of the edge's host.
    #[arg(value_name = "HOST_ID")]
    host: String,
    /// Account of the host. Defaults to the account of your login, or to the only account of the cluster.
    #[arg(long, value_name = "NAME")]
    account: Option<String>,
}

/// Arguments of `edge add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    #[command(flatten)]
    edge: HostArgs,
    /// DNS names and IP addresses that clients use to reach the edge.
    #[arg(long, value_name = "NAME", value_delimiter = ',', required = true)]
    names: Vec<String>,
    /// Seed file to create, or - for standard output. The file must not already exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// URL at which the edge reaches the cluster, such as that of a load balancer. Can be repeated. Defaults to the
    /// URLs of all members.
    #[arg(long = "url", value_name = "URL")]
    urls: Vec<String>,
    /// Revoke the key of the machine that has already joined as this edge.
    #[arg(long)]
    replace: bool,
    /// Minutes until the seed expires.
    #[arg(
        long,
        default_value_t = SEED_MINUTES,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(SEED_MINUTES_MAX))
    )]
    minutes: u32,
}

/// Arguments of `edge revoke`.
#[derive(Debug, Args)]
pub struct RevokeArgs {
    #[command(flatten)]
    edge: HostArgs,
    #[command(flatten)]
    check: RotationCheck,
}

/// Arguments of `edge remove`.
#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    edge: HostArgs,
    /// Remove the edge even if it has joined and is not revoked.
    #[arg(long)]
    force: bool,
}

/// Runs `conclave edge …`.
///
/// # Errors
/// As the command says.
pub async fn edge(command: EdgeCommand, output: OutputFormat) -> Result<ExitCode, Failure> {
    match command {
        EdgeCommand::Add(args) => add(args, output).await?,
        EdgeCommand::List(config) => {
            let list = send(&config, &ListEdges {}).await?;
            output.show(&list, || list_text(&list.edges))?;
        }
        EdgeCommand::Revoke(RevokeArgs { edge: HostArgs { config, host, account }, check }) => {
            let report = send(&config, &RevokeEdge { host, account }).await?;
            output.show(&report, || revocation_text(&report))?;
            check.apply(Remaining {
                unrotated: [
                    (&report.secrets, "some secrets have not been rotated"),
                    (&report.hosts, "the credentials of some hosts have not been replaced"),
                ]
                .into_iter()
                .find_map(|(ids, message)| (!ids.is_empty()).then_some(message)),
                has_deleted_values: !report.deleted_secrets.is_empty(),
                is_incomplete: !report.warnings.is_empty(),
            })?;
        }
        EdgeCommand::Remove(RemoveArgs { edge: HostArgs { config, host, account }, force }) => {
            send(&config, &RemoveEdge { host: host.clone(), account, force }).await?;
            output.show(&json!({ "removed": host }), || {
                format!("Removed the edge {host}. Its host and the privileges of that host remain.")
            })?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn add(args: AddArgs, output: OutputFormat) -> Result<(), Failure> {
    let AddArgs { edge: HostArgs { config, host, account }, names, out, urls, replace, minutes } =
        args;
    // First, because the request can revoke a running machine.
    if is_stdout(&out) {
        refuse_journal("the seed")?;
    } else {
        seed::check_writable(&out)?;
    }
    let request = AddEdge { host, account, names, urls, minutes: Some(minutes), replace };
    let issued = send(&config, &request).await?;
    if is_stdout(&out) {
        let json =
            serde_json::to_vec_pretty(&issued).context(Exit::Failed, "cannot encode the seed")?;
        return print_verbatim_line(&Zeroizing::new(json));
    }
    seed::write_edge(&issued, &out)?;
    output.show(&json!({ "host": issued.host, "seed": out, "minutes": minutes }), || {
        let (path, host) = (out.display().to_string(), &issued.host);
        let role = shell_word(&format!("host:{}", identifier(host)));
        Text::lines([
            format!(
                "Wrote {path}: a single-use seed, valid for {minutes} minutes, for the edge {host}."
            ),
            format!(
                "Copy it securely to that machine, and then run: conclave edge join --seed {}",
                shell_word(&path)
            ),
            "To choose its secrets, and the hosts that can log in to it, run:".to_owned(),
            format!("  conclave grant {role} FOLDER/"),
            format!("  conclave grant {role} policy:POLICY --privilege serve"),
        ])
    })
}

/// A full ID without its account and kind.
fn identifier(id: &str) -> &str {
    id.splitn(3, ':').nth(2).unwrap_or(id)
}

/// [`Text`] escapes what an edge has reported.
fn list_text(edges: &[EdgeSummary]) -> Text {
    if edges.is_empty() {
        return Text::line("The cluster has no edges. To add one, run `conclave edge add`.");
    }
    let header = [
        "HOST",
        "STATE",
        "LAG",
        "LAST REPORT",
        "AUDIT QUEUE",
        "VERSION",
        "CERTIFICATE EXPIRES",
        "NAMES",
    ];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    let cell = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    for edge in edges {
        rows.push(vec![
            edge.host.clone(),
            edge.phase.clone(),
            cell(edge.lag_ms.map(|lag| format!("{}.{} s", lag / 1000, lag % 1000 / 100))),
            cell(edge.last_report_ms.map(|age| format!("{} s ago", age / 1000))),
            cell(edge.audit_waiting.map(|count| count.to_string())),
            // One long cell would widen every row.
            cell(edge.version.as_ref().map(|version| format!("{version:.32}"))),
            cell(edge.certificate_expires_at.clone()),
            edge.names.join(", "),
        ]);
    }
    let problems = edges
        .iter()
        .filter_map(|edge| Some(format!("{} reports: {}", edge.host, edge.problem.as_ref()?)));
    Text::table(&rows).then(Text::lines(problems))
}

fn revocation_text(report: &RevokedEdge) -> Text {
    let groups: [(&[String], &str, &[&str]); 4] = [
        (
            &report.secrets,
            "Secrets whose current value it has received:",
            &["Change each value where it is used, and then run: conclave secret set ID"],
        ),
        (
            &report.deleted_secrets,
            "Deleted secrets whose last value it has received:",
            &["Make sure that these values are no longer accepted anywhere."],
        ),
        (
            &report.hosts,
            "Hosts whose API key or secret IDs it may have seen:",
            &[
                "For each host, run: conclave app rotate-api-key ID",
                "To find its secret IDs, run: conclave app secret-id list ID",
                "To revoke one, run: conclave app secret-id revoke ID ACCESSOR",
            ],
        ),
        (
            &report.services,
            "JWT services whose tokens it may have seen, and that members also accept:",
            &[
                "These tokens remain valid until they expire.",
                "To refuse all tokens of a service, run: conclave authenticator disable authn-jwt/NAME",
            ],
        ),
    ];
    let mut text = Text::line(format_args!("The edge {} is revoked.", report.host));
    let mut is_done = true;
    for (ids, heading, remedy) in groups.into_iter().filter(|(ids, ..)| !ids.is_empty()) {
        is_done = false;
        let items = Text::lines(ids.iter().map(|id| format!("  {}", identifier(id))));
        text = text.then("").then(heading).then(items).then(Text::lines(remedy));
    }
    if let Some(expiry) = &report.certificate_expires_at {
        let names = report.names.join(", ");
        text = text
            .then("")
            .then(format!("Clients accept its certificate for {names} until {expiry}."))
            .then("Until then, make sure that they cannot reach that machine, or give them another name.");
    }
    text = text
        .then("")
        .then("It has also seen any other credential that someone has tried at it.")
        .then("");
    if !report.warnings.is_empty() {
        let warnings = report.warnings.iter().map(|warning| format!("  {warning}"));
        text.then("Warning: this list may be incomplete:").then(Text::lines(warnings))
    } else if is_done {
        let host = shell_word(&report.host);
        text.then(format!(
            "Nothing remains to be rotated. To remove the edge, run: conclave edge remove {host}"
        ))
    } else {
        text.then("Run this command again to see what remains.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_an_edge_are_escaped() {
        let text = Some("a\n\u{1b}[2Jb".to_owned());
        let edge = EdgeSummary { version: text.clone(), problem: text, ..EdgeSummary::default() };
        let shown = list_text(&[edge]).to_string();
        assert_eq!(shown.lines().count(), 3);
        assert!(!shown.contains('\u{1b}'));
    }

    #[test]
    fn empty_list_with_a_warning_is_not_reported_as_complete() {
        let mut report = RevokedEdge::default();
        assert!(revocation_text(&report).to_string().contains("Nothing remains"));
        report.warnings.push("the audit trail has a gap".to_owned());
        assert!(!revocation_text(&report).to_string().contains("Nothing remains"));
    }
}
