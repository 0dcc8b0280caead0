//! `secret move`: renames a secret or moves a folder, and shows who gains and loses access.

use clap::Args;
use conclave_api_types::moves::{MoveRequest, MoveResult};
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::{Id, ResourceKind};
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::key::warn_of_whitespace;
use super::route;
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, escape_segment, parse_response};
use crate::args::ids;
use crate::commands::journal::{secret_changes, undo};
use crate::routes::{dry_run, lookup};
use crate::session::Session;
use crate::terminal::input;
use crate::terminal::output::{OutputFormat, print_note, shell_word};

/// Arguments of `secret move`.
#[derive(Debug, Args)]
pub struct MoveArgs {
    /// ID of a secret, or a folder with a trailing slash.
    from: String,
    /// New ID of the secret, or a folder with a trailing slash.
    to: String,
    /// Preview the move without applying it.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation. The command asks only on a terminal, and only if the move changes access.
    #[arg(short, long)]
    yes: bool,
}

pub(crate) async fn move_secrets(args: MoveArgs, output: OutputFormat) -> Result<(), Failure> {
    let session = Session::open().await?;
    let from = source(&session, &args.from).await?;
    let to = destination(&session, &from, &args.to).await?;
    warn_of_whitespace(to.identifier());
    let request = MoveRequest { from: path(&from), to: path(&to) };
    let is_confirmed = !args.dry_run
        && !args.yes
        && input::is_interactive()
        && confirm_access_changes(&session, &request).await?;
    let (result, undo_index) = send(&session, &request, args.dry_run).await?;
    let document = json!({
        "dry_run": args.dry_run, "secrets": result.secrets, "rows": result.rows,
        "access": result.access, "warnings": result.warnings, "undo": undo_index,
    });
    output.show(&document, || {
        let moved = format!("Moved {}.", route::secrets(result.secrets.len()));
        match (args.dry_run, is_confirmed) {
            (true, _) => effects(&result).then("").then("Dry run. No changes were applied."),
            (false, false) => effects(&result).then("").then(moved),
            (false, true) => Text::line(moved),
        }
    })?;
    if !is_confirmed {
        route::print_warnings(&result.warnings);
    }
    undo::print_hint(undo_index);
    Ok(())
}

/// A path that is only a folder needs no slash.
async fn source(session: &Session, text: &str) -> Result<Id, Failure> {
    let id = route::secret_or_folder(session, text).await?;
    if id.kind() == ResourceKind::Folder || lookup::is_visible(session, &id).await? {
        return Ok(id);
    }
    route::namesake(session, &id).await?.ok_or_else(|| lookup::not_found(&id))
}

async fn destination(session: &Session, from: &Id, text: &str) -> Result<Id, Failure> {
    if from.kind() == ResourceKind::Folder {
        return route::parse(session, text);
    }
    let id = ids::resource_or_folder(session.api.account(), text)?;
    if id.kind() == ResourceKind::Folder {
        return route::parse(session, text);
    }
    let id = ids::of_kind(session.api.account(), ResourceKind::Variable, text)?;
    // Either mistake would put the secret where the permits of its folder do not cover it.
    let message = if route::namesake(session, &id).await?.is_some() {
        let folder = shell_word(&format!("{}/", id.identifier()));
        format!("{text} is a folder; to move the secret into it, specify {folder}")
    } else if let Some((folder, _)) = from.identifier().rsplit_once('/')
        && !id.identifier().contains('/')
    {
        let beside = shell_word(&format!("{folder}/{}", id.identifier()));
        format!("{text} is not in a folder; specify the whole ID, such as {beside}")
    } else {
        return Ok(id);
    };
    Err(Failure::new(Exit::Usage, message))
}

fn path(id: &Id) -> String {
    let slash = if id.kind() == ResourceKind::Folder { "/" } else { "" };
    [id.identifier(), slash].concat()
}

/// Returns whether there was anything to confirm.
async fn confirm_access_changes(session: &Session, request: &MoveRequest) -> Result<bool, Failure> {
    let (preview, _) = send(session, request, true).await?;
    if access_changes(&preview).is_empty() {
        return Ok(false);
    }
    print_note(effects(&preview).then(""));
    route::print_warnings(&preview.warnings);
    input::confirm_yes(false)?;
    // The prompt can stay open for any length of time.
    if send(session, request, true).await?.0.access != preview.access {
        let message = "nothing was moved, because the effect on access has changed since the \
                       preview; run the command again";
        return Err(Failure::new(Exit::Refused, message));
    }
    Ok(true)
}

/// Returns the result, and the index with which it can be undone.
async fn send(
    session: &Session,
    request: &MoveRequest,
    is_dry_run: bool,
) -> Result<(MoveResult, Option<u64>), Failure> {
    let route = format!("/moves/{}", escape_segment(session.api.account()));
    let request = ClientRequest::new(Method::POST, route)
        .query_opt("dryRun", is_dry_run.then_some(true))
        .json(request)?
        .retry(if is_dry_run { Retry::Always } else { Retry::WithIdempotencyKey });
    let response = session.api.send(Caller::Token(&session.token), request).await?;
    // The error for a missing secret has a body, and that for an unknown route does not.
    if response.status == StatusCode::NOT_FOUND && response.body.is_empty() {
        let message = format!("{} cannot move secrets; upgrade the server", session.api.url());
        return Err(Failure::new(Exit::NotFound, message));
    }
    let undo_index = response.undo_index;
    Ok((parse_response(&response.success()?)?, undo_index))
}

fn access_changes(result: &MoveResult) -> Text {
    dry_run::with_access_changes(Text::default(), &result.access)
}

fn effects(result: &MoveResult) -> Text {
    let (moves, access) = (secret_changes::moves(&result.secrets), access_changes(result));
    if access.is_empty() {
        moves.then("").then("Nobody gains or loses access.")
    } else {
        moves.then(access)
    }
}
