//! `conclave request`: asks for temporary access, and decides the requests of others.

use std::io::{IsTerminal, stdout};
use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_api_types::requests::{
    AccessRequestDetails, AccessRequestDocument, AccessRequestList, ApprovedAccessRequest,
    NewAccessRequest, PossibleApprovers, RequestDenial,
};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::access_request::RequestNumber;
use conclave_domain::types::duration::describe;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;
use serde::de::DeserializeOwned;

use super::webhooks::{self, WebhookCommand};
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::{self, without_account};
use crate::args::times;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// Longer than the server waits.
const DECISION_TIMEOUT: Duration = Duration::from_secs(45);

/// Request and approve temporary access.
#[derive(Debug, Subcommand)]
pub enum RequestCommand {
    /// Request a temporary membership in a group.
    #[command(after_help = "\
Examples:
  conclave request create prod-readers --ttl 1h --reason 'Incident 4711'
  conclave request create prod-readers --ttl 1h --reason 'Incident 4711' --wait && conclave run --from shop/prod -- sh")]
    Create(CreateArgs),
    /// List the pending and active requests that you can see, and the groups that you can request.
    List(RequestListArgs),
    /// Show a request, with the access that it would give or the secrets that were fetched.
    Show(IdArg),
    /// Approve a request.
    Approve(IdArg),
    /// Deny a request.
    #[command(after_help = "\
Examples:
  conclave request deny 3f9a61c0d2b4 --reason 'Use the staging database'")]
    Deny(DenyArgs),
    /// Withdraw a request, or end its membership early.
    End(IdArg),
    /// Post the requests for a group to a chat channel or another receiver.
    #[command(subcommand)]
    Webhook(WebhookCommand),
}

/// Arguments of `request create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// ID of the group.
    group: String,
    /// How long you need the access, such as 30m or 1h. The time starts at the last approval.
    #[arg(long, value_name = "DURATION", value_parser = times::duration)]
    ttl: Duration,
    /// Why you need the access. The approvers see this text.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Wait for the decision, and exit with code 7 unless the request is approved.
    #[arg(long)]
    wait: bool,
}

/// Arguments of `request list`.
#[derive(Debug, Args)]
pub struct RequestListArgs {
    /// Include closed requests.
    #[arg(long)]
    all: bool,
}

/// Arguments of `request deny`.
#[derive(Debug, Args)]
pub struct DenyArgs {
    #[command(flatten)]
    request: IdArg,
    /// Why you deny it. The requester sees this text.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

/// The request that a command applies to.
#[derive(Debug, Args)]
pub struct IdArg {
    /// ID of the request.
    #[arg(value_parser = request_id)]
    id: String,
}

fn request_id(text: &str) -> Result<String, &'static str> {
    let number = RequestNumber::parse(text)
        .ok_or("specify 12 hexadecimal digits, as `conclave request list` shows them")?;
    Ok(number.to_string())
}

/// `conclave request …`.
///
/// # Errors
/// When the server refuses.
pub async fn request(command: RequestCommand, output: OutputFormat) -> Result<(), Failure> {
    let mut session = Session::open().await?;
    let change = match command {
        RequestCommand::Create(args) => return create(&mut session, args, output).await,
        RequestCommand::List(args) => return list(&session, &args, output).await,
        RequestCommand::Show(IdArg { id }) => {
            let details = send(&session, route(&session, Method::GET, &[&id])).await?;
            return output.show(&details, || details_text(&details));
        }
        RequestCommand::Approve(IdArg { id }) => return approve(&session, &id, output).await,
        RequestCommand::Deny(DenyArgs { request: IdArg { id }, reason }) => {
            let denial = route(&session, Method::POST, &[&id, "deny"]);
            match reason {
                Some(reason) => denial.json(&RequestDenial { reason })?,
                None => denial,
            }
        }
        RequestCommand::End(IdArg { id }) => route(&session, Method::POST, &[&id, "end"]),
        RequestCommand::Webhook(command) => return webhooks::run(&session, command, output).await,
    };
    let request = send(&session, change).await?;
    output.show(&request, || summary(&request))
}

async fn approve(session: &Session, id: &str, output: OutputFormat) -> Result<(), Failure> {
    let approved: ApprovedAccessRequest =
        send(session, route(session, Method::POST, &[id, "approve"])).await?;
    for warning in &approved.warnings {
        print_note(format_args!("Warning: {warning}"));
    }
    output.show(&approved, || summary(&approved.request))
}

fn route(session: &Session, method: Method, segments: &[&str]) -> ClientRequest {
    let path = ["requests", session.api.account()].into_iter().chain(segments.iter().copied());
    ClientRequest::new(
        method,
        path.flat_map(|segment| ["/".to_owned(), escape_segment(segment)]).collect::<String>(),
    )
}

async fn send<T: DeserializeOwned>(
    session: &Session,
    request: ClientRequest,
) -> Result<T, Failure> {
    parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
}

/// Creates a request for the caller, or grants the membership to `member`.
pub(crate) async fn submit(
    session: &Session,
    group: &Id,
    member: Option<&Id>,
    ttl: Duration,
    reason: String,
) -> Result<AccessRequestDocument, Failure> {
    let body = NewAccessRequest {
        group: group.identifier().to_owned(),
        ttl: u32::try_from(ttl.as_secs())
            .context(Exit::Usage, "--ttl is too long; specify at most 366d")?,
        reason,
        member: member.map(Id::to_text),
    };
    send(session, route(session, Method::POST, &[]).json(&body)?).await
}

async fn create(
    session: &mut Session,
    args: CreateArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let group = ids::of_kind(session.api.account(), ResourceKind::Group, &args.group)?;
    let mut request = submit(session, &group, None, args.ttl, args.reason).await?;
    if request.status == "pending" {
        if let Some(approvers) = &request.possible_approvers {
            print_note(format_args!("Can approve: {}", approvers_text(approvers)));
        }
        print_note(format_args!(
            "An approver can review it with `conclave request show {id}`, or at {}#/request/{id}",
            session.api.console_url(),
            id = request.id
        ));
    }
    while args.wait && request.status == "pending" {
        session.renew().await?;
        request = send(
            session,
            route(session, Method::GET, &[&request.id, "decision"]).timeout(DECISION_TIMEOUT),
        )
        .await
        .map_err(|failure| {
            let deleted = || Failure::new(Exit::Refused, "the request was deleted with its group");
            if failure.exit == Exit::NotFound { deleted() } else { failure }
        })?;
    }
    if args.wait && request.status != "active" {
        return Err(Failure::new(Exit::Refused, summary(&request)));
    }
    output.show(&request, || summary(&request))
}

fn approvers_text(PossibleApprovers { users, groups, has_more }: &PossibleApprovers) -> String {
    let users = users.iter().map(|user| without_account(user).to_owned());
    let groups = groups.iter().map(|group| format!("members of {}", without_account(group)));
    let names: Vec<_> = users.chain(groups).chain(has_more.then(|| "others".to_owned())).collect();
    if names.is_empty() {
        "nobody; ask the owner of the group".to_owned()
    } else {
        names.join(", ")
    }
}

/// Those who have approved or granted a request.
fn approved_by(request: &AccessRequestDocument) -> String {
    let roles = request.approvers.iter().chain(&request.granted_by);
    roles.map(|role| without_account(role)).collect::<Vec<_>>().join(", ")
}

pub(crate) fn summary(request: &AccessRequestDocument) -> String {
    let AccessRequestDocument { id, status, approvers, approvals_required, .. } = request;
    let [member, group] = [&request.member, &request.group].map(|role| without_account(role));
    match (status.as_str(), &request.expires_at, &request.closed_by) {
        ("pending", ..) => format!(
            "Request {id} is pending, with {} of {approvals_required} approvals",
            approvers.len()
        ),
        ("active", Some(end), _) => {
            format!("Request {id} is active: {member} is a member of {group} until {end}")
        }
        (_, _, Some(by)) => {
            let why = request.denial_reason.as_ref().map(|reason| format!(": {reason}"));
            format!(
                "Request {id} was {status} by {}{}",
                without_account(by),
                why.unwrap_or_default()
            )
        }
        _ => format!("Request {id} is closed with the status {status}"),
    }
}

fn ttl_text(seconds: impl Into<u64>) -> String {
    describe(Duration::from_secs(seconds.into()))
}

async fn list(
    session: &Session,
    args: &RequestListArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let request = route(session, Method::GET, &[])
        .query("limit", "1000")
        .query_opt("all", args.all.then_some(true));
    let list: AccessRequestList = send(session, request).await?;
    if list.count > list.requests.len() {
        print_note(format_args!(
            "Showing the newest {} of {} requests.",
            list.requests.len(),
            list.count
        ));
    }
    output.show(&list, || {
        let mut text = if list.requests.is_empty() {
            Text::line(if args.all { "No requests." } else { "No pending or active requests." })
        } else {
            requests_table(&list.requests, args.all && stdout().is_terminal())
        };
        if !list.groups.is_empty() {
            let rows = list.groups.iter().map(|one| {
                vec![
                    without_account(&one.group).to_owned(),
                    ttl_text(one.max_ttl),
                    one.approvals_required.to_string(),
                ]
            });
            text = text
                .then("")
                .then(dry_run::table(&["YOU CAN REQUEST", "MAX TTL", "APPROVALS"], rows.collect()));
        }
        text
    })
}

/// `is_wide` adds the start and the approvers, which scripts do not expect.
fn requests_table(requests: &[AccessRequestDocument], is_wide: bool) -> Text {
    let head = ["ID", "STATUS", "MEMBER", "GROUP", "TTL", "FROM", "UNTIL", "APPROVED BY", "REASON"];
    let rows = requests.iter().map(|one| {
        [
            one.id.clone(),
            one.status.clone(),
            without_account(&one.member).to_owned(),
            without_account(&one.group).to_owned(),
            ttl_text(one.ttl),
            one.started_at.clone().unwrap_or_default(),
            one.closed_at.clone().or_else(|| one.expires_at.clone()).unwrap_or_default(),
            approved_by(one),
            format!("{:.60}", one.reason),
        ]
    });
    let shown = |row: [String; 9]| {
        let cells = head.into_iter().zip(row);
        let cells = cells.filter(|(name, _)| is_wide || !matches!(*name, "FROM" | "APPROVED BY"));
        cells.map(|(_, cell)| cell).collect()
    };
    Text::table(
        &std::iter::once(head.map(str::to_owned)).chain(rows).map(shown).collect::<Vec<_>>(),
    )
}

fn details_text(
    AccessRequestDetails { request, access, warnings, fetched }: &AccessRequestDetails,
) -> Text {
    let waits_for = request.possible_approvers.as_ref().filter(|_| stdout().is_terminal());
    let facts = [
        ("Member:", without_account(&request.member).to_owned()),
        ("Group:", without_account(&request.group).to_owned()),
        ("TTL:", ttl_text(request.ttl)),
        ("Created:", request.created_at.clone()),
        ("Started:", request.started_at.clone().unwrap_or_default()),
        ("Closed:", request.closed_at.clone().unwrap_or_default()),
        ("Approved by:", approved_by(request)),
        ("Can approve:", waits_for.map_or_default(approvers_text)),
        ("Reason:", request.reason.clone()),
    ];
    let facts = facts.into_iter().filter(|(_, value)| !value.is_empty());
    let facts: Vec<_> = facts.map(|(label, value)| vec![label.to_owned(), value]).collect();
    let mut text = Text::line(summary(request)).then(Text::table(&facts));
    if let Some(access) = access {
        text = dry_run::with_access_changes(text, access);
    }
    text = match fetched.as_deref() {
        None => text,
        Some([]) => {
            text.then("").then("No secret that you may list was fetched during the membership.")
        }
        Some(ids) => {
            let head = text.then("").then(
                "Secrets that were fetched during the membership, which you may want to rotate:",
            );
            head.then(Text::lines(ids.iter().map(|id| format!("  {}", without_account(id)))))
        }
    };
    warnings.iter().fold(text, |text, warning| text.then(format!("Warning: {warning}")))
}
