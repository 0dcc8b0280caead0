//! `secret destroy`: removes values permanently, and waits until no member has them on disk.

use std::io::IsTerminal;
use std::time::Duration;

use clap::Args;
use conclave_api_types::destroy::{Destroyed, ScrubStatus};
use conclave_common::exit::{Exit, Failure};
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::Method;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, parse_response};
use crate::args::ids::short;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, shell_word, with_hint};

const POLL_EVERY: Duration = Duration::from_secs(1);
/// Shorter than the default lifetime of an access token.
const WAIT_MAX: Duration = Duration::from_mins(5);

/// Arguments of `secret destroy`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub struct DestroyArgs {
    /// ID of the secret.
    id: String,
    /// Destroy only this version. By default, all versions are destroyed.
    #[arg(long, conflicts_with_all = ["deleted", "status"])]
    version: Option<u32>,
    /// Destroy the values of a deleted secret, which are in the trash.
    #[arg(long, conflicts_with = "status")]
    deleted: bool,
    /// Wait until all members have removed the values from their files.
    #[arg(long)]
    wait: bool,
    /// Destroy nothing, and wait only for the values that were destroyed earlier.
    #[arg(long)]
    status: bool,
    /// Do not ask for confirmation. The command asks only if standard input is a terminal.
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn destroy(args: DestroyArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let id = lookup::resolve(&session, ResourceKind::Variable, &args.id).await?;
    if !args.status {
        send_destroy(&session, &id, &args).await?;
    }
    let check = format!("conclave secret destroy {} --status", shell_word(id.identifier()));
    if !args.wait && !args.status {
        return output.show(&json!({ "id": id }), || {
            format!("Running members start to remove the data from their files within 30 minutes. To verify, run: {check}")
        });
    }
    let status = wait(&session, &id)
        .await
        .map_err(|failure| with_hint(&failure, format!("To check again, run: {check}")))?;
    output.show(&json!({ "id": id, "scrub": status }), || {
        format!(
            "No destroyed value remains in the files of any member ({}).",
            status.done.join(", ")
        )
    })
}

async fn send_destroy(session: &Session, id: &Id, args: &DestroyArgs) -> Result<(), Failure> {
    let what = match args.version {
        Some(version) => format!("version {version} of {}", short(id)),
        None if args.deleted => format!("the deleted values of {}", short(id)),
        None => format!("all versions of {}", short(id)),
    };
    if !args.yes && std::io::stdin().is_terminal() {
        print_note(format_args!("This destroys {what}, and cannot be undone."));
        if !matches!(
            input::read_line("Continue? [y/N] ")?.to_ascii_lowercase().as_str(),
            "y" | "yes"
        ) {
            return Err(Failure::new(Exit::Refused, "nothing was destroyed"));
        }
    }
    let request = ClientRequest::new(Method::DELETE, lookup::path("secrets", id))
        .query_opt("version", args.version)
        .query_opt("deleted", args.deleted.then_some(true))
        .retry(Retry::WithIdempotencyKey);
    let body = session.api.send(Caller::Token(&session.token), request).await?.success().map_err(
        |failure| {
            if failure.exit == Exit::NotFound && !args.deleted && args.version.is_none() {
                with_hint(&failure, "If the secret was deleted, specify --deleted.")
            } else {
                failure
            }
        },
    )?;
    print_note(format_args!("Destroyed {what}. Earlier backups still contain the data."));
    if parse_response::<Destroyed>(&body)?.has_deleted_values {
        print_note(
            "Warning: the trash contains values of a deleted secret with this ID. To destroy them, specify --deleted.",
        );
    }
    Ok(())
}

async fn wait(session: &Session, id: &Id) -> Result<ScrubStatus, Failure> {
    let (deadline, mut index) = (Instant::now() + WAIT_MAX, None);
    let status = loop {
        let request = ClientRequest::new(Method::POST, lookup::path("scrub", id))
            .query_opt("index", index)
            .retry(Retry::Always);
        let status: ScrubStatus = parse_response(
            &session.api.send(Caller::Token(&session.token), request).await?.success()?,
        )?;
        if status.pending.is_empty() || Instant::now() >= deadline {
            break status;
        }
        index = Some(status.index);
        sleep(POLL_EVERY).await;
    };
    let pending = status.pending.iter().map(|name| format!("{name} (in progress)"));
    let left: Vec<_> = pending
        .chain(status.unreachable.iter().map(|name| format!("{name} (unreachable)")))
        .collect();
    if left.is_empty() {
        return Ok(status);
    }
    Err(Failure::new(
        Exit::Unavailable,
        format!("these members may still have the data in their files: {}", left.join(", ")),
    ))
}
