//! `lease`: lists, renews and revokes the leases of database users, and sweeps an issuer.

use std::time::Duration;

use clap::{Args, Subcommand};
use conclave_api_types::ids::TypedId;
use conclave_api_types::issuer_status::{IssuerStatus, SweepResult};
use conclave_api_types::leases::{Lease, LeaseList, RevokedLeases};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::model::issuer::DYNAMIC_PREFIX;
use reqwest::Method;
use serde::de::DeserializeOwned;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids::{self, without_account};
use crate::args::times;
use crate::routes::dry_run;
use crate::session::Session;
use crate::terminal::output::{OutputFormat, print_note};

/// Subcommands of `lease`.
#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// List the leases that you hold or can manage.
    #[command(after_help = "\
Examples:
  conclave lease list
  conclave lease list database/creds/shop-rw")]
    List(LeaseListArgs),
    /// Renew a lease that you hold.
    #[command(after_help = "\
Example:
  conclave lease renew \"$LEASE_ID\" --increment 30m")]
    Renew {
        /// Lease ID.
        id: String,
        /// Requested TTL, measured from now. Defaults to the variable's TTL, which is also the maximum.
        #[arg(long, value_name = "DURATION", value_parser = times::duration)]
        increment: Option<Duration>,
    },
    /// Revoke leases, which locks their database users and closes their connections.
    #[command(after_help = "\
Examples:
  conclave lease revoke \"$LEASE_ID\"
  conclave lease revoke --prefix database/creds/shop-rw")]
    Revoke(LeaseRevokeArgs),
    /// Drop the database users that Conclave created and that no longer have a lease.
    #[command(after_help = "\
Example:
  conclave lease sweep shop")]
    Sweep {
        /// Name of the issuer, such as shop for the policy conjur/issuers/shop.
        issuer: String,
        /// Also drop unexpired users that another cluster created, even if they are still in use.
        #[arg(long)]
        all: bool,
    },
}

/// Arguments of `lease list`.
#[derive(Debug, Args)]
pub struct LeaseListArgs {
    /// List only the leases of this dynamic secret or folder, or those whose ID begins with these path segments.
    #[arg(value_parser = ids::without_wildcard)]
    prefix: Option<String>,
    /// List only the leases of this issuer.
    #[arg(long, value_name = "NAME")]
    issuer: Option<String>,
}

/// Arguments of `lease revoke`.
#[derive(Debug, Args)]
pub struct LeaseRevokeArgs {
    /// Lease ID, or a prefix if --prefix is specified.
    id: String,
    /// Revoke all leases whose ID begins with these path segments.
    #[arg(long)]
    prefix: bool,
    /// Return once the revocation is recorded, without waiting for the database.
    #[arg(long)]
    no_wait: bool,
    /// Delete the leases without locking their users. Use this only if the database no longer exists.
    #[arg(long, conflicts_with = "no_wait")]
    forget: bool,
}

/// `conclave lease`.
///
/// # Errors
/// When the server refuses, no lease matches, or a sweep leaves users behind.
pub async fn lease(command: LeaseCommand, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    match command {
        LeaseCommand::List(args) => list(&session, &args, output).await,
        LeaseCommand::Renew { id, increment } => {
            let request = lease_request(&session, Method::POST, &id)
                .query_opt("increment", increment.map(|increment| increment.as_secs().max(1)))
                .retry(Retry::Always);
            let lease: Lease = send(&session, request).await?;
            output
                .show(&lease, || format!("Renewed lease {} until {}.", lease.id, lease.expires_at))
        }
        LeaseCommand::Revoke(args) => revoke(&session, &args, output).await,
        LeaseCommand::Sweep { issuer, all } => sweep(&session, &issuer, all, output).await,
    }
}

async fn list(
    session: &Session,
    args: &LeaseListArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let path = format!("/leases/{}", escape_segment(session.api.account()));
    let is_variable =
        args.prefix.as_deref().map(TypedId::split_with_aliases).is_some_and(|id| {
            id.kind.is_some() || format!("{}/", id.name).starts_with(DYNAMIC_PREFIX)
        });
    let request = ClientRequest::new(Method::GET, path)
        .query("limit", "1000")
        .query_opt(if is_variable { "variable" } else { "prefix" }, args.prefix.as_ref())
        .query_opt("issuer", args.issuer.as_ref());
    let LeaseList { mut leases, mut next } = send(session, request.clone()).await?;
    while let Some(after) = next {
        let page: LeaseList = send(session, request.clone().query("after", &after)).await?;
        leases.extend(page.leases);
        next = page.next;
    }
    if leases.is_empty() {
        if let Some(name) = &args.issuer {
            require_issuer(session, name).await?;
        }
        print_note("No leases found.");
        return output.show(&leases, Text::default);
    }
    let rows = leases.iter().map(|lease| {
        let holder = without_account(&lease.holder);
        [lease.id.as_str(), holder, &lease.username, &lease.state, &lease.expires_at]
            .map(str::to_owned)
            .into()
    });
    output.show(&leases, || {
        dry_run::table(&["ID", "HOLDER", "USERNAME", "STATE", "EXPIRES"], rows.collect())
    })
}

async fn require_issuer(session: &Session, name: &str) -> Result<(), Failure> {
    let path = format!("/lease-issuers/{}", escape_segment(session.api.account()));
    let issuers: Vec<IssuerStatus> = send(session, ClientRequest::new(Method::GET, path)).await?;
    if issuers.iter().any(|issuer| issuer.name == name) {
        return Ok(());
    }
    let text = format!(
        "issuer {name:?} does not exist, or you cannot view it; check the name, or omit --issuer"
    );
    Err(Failure::new(Exit::NotFound, text))
}

async fn revoke(
    session: &Session,
    args: &LeaseRevokeArgs,
    output: OutputFormat,
) -> Result<(), Failure> {
    let request = lease_request(session, Method::DELETE, &args.id)
        .query_opt("prefix", args.prefix.then_some(true))
        .query_opt("async", args.no_wait.then_some(true))
        .query_opt("forget", args.forget.then_some(true));
    let revoked: RevokedLeases = send(session, request).await?;
    let leases = match revoked.count {
        0 => {
            let text = format!(
                "no lease matches {:?}; run `conclave lease list` to list the leases that you can revoke",
                args.id
            );
            return Err(Failure::new(Exit::NotFound, text));
        }
        1 => "1 lease".to_owned(),
        count => format!("{count} leases"),
    };
    output.show(&revoked, || {
        if args.forget {
            format!("Deleted {leases} without locking any database user.")
        } else if args.no_wait {
            format!("Queued {leases} for revocation.")
        } else {
            format!("Revoked {leases}.")
        }
    })
}

async fn sweep(
    session: &Session,
    issuer: &str,
    all: bool,
    output: OutputFormat,
) -> Result<(), Failure> {
    let [account, issuer] = [session.api.account(), issuer].map(escape_segment);
    let request =
        ClientRequest::new(Method::POST, format!("/lease-issuers/{account}/{issuer}/sweep"))
            .query_opt("all", all.then_some(true));
    let result: SweepResult = send(session, request).await?;
    output.show(&result, || {
        Text::lines([
            format!("Users dropped: {}", result.dropped),
            format!("Users of other clusters or issuers kept: {}", result.kept),
            format!("Leases removed because their user no longer exists: {}", result.lost),
        ])
    })?;
    if result.leftover_count == 0 {
        return Ok(());
    }
    let users =
        result.leftover_users.iter().map(|user| format!("  {}: {}", user.username, user.reason));
    let text = Text::line(format_args!(
        "cannot drop {} of the users; fix the following errors and run the sweep again",
        result.leftover_count
    ));
    Err(Failure::with_text(Exit::Failed, &text.then(Text::lines(users))))
}

fn lease_request(session: &Session, method: Method, id: &str) -> ClientRequest {
    let [account, id] = [session.api.account(), id].map(escape_segment);
    ClientRequest::new(method, format!("/leases/{account}/{id}"))
}

async fn send<T: DeserializeOwned>(
    session: &Session,
    request: ClientRequest,
) -> Result<T, Failure> {
    parse_response(&session.api.send(Caller::Token(&session.token), request).await?.success()?)
}
