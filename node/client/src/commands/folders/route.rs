//! Sends requests to the folder routes, and explains their failures.

use conclave_api_types::folders::{Folder, FolderChange, FolderChangeResult, KeyChange};
use conclave_common::exit::{Context, Exit, Failure};
use conclave_domain::access::folder;
use conclave_domain::types::id::{AccountName, Id, ResourceKind};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, ClientResponse, escape_segment, parse_response};
use crate::args::ids;
use crate::routes::lookup;
use crate::session::Session;
use crate::terminal::output::{print_note, shell_word, with_hint};
use crate::terminal::progress::while_waiting;

/// Parses an argument that can only be a folder, so that the trailing slash is optional.
pub(super) fn parse(session: &Session, text: &str) -> Result<Id, Failure> {
    let account =
        AccountName::new(session.api.account()).context(Exit::Configuration, "invalid account")?;
    let full = format!("{account}:folder:");
    let path = text.strip_prefix(&full).or_else(|| text.strip_prefix("folder:")).unwrap_or(text);
    folder::parse_plain(&account, path).map_err(|_| {
        let message = format!("invalid folder {text:?}; specify a path such as shop/dev");
        Failure::new(Exit::Usage, message)
    })
}

/// Parses an argument that is a folder if it ends with a slash, unless a secret has exactly that ID.
pub(crate) async fn secret_or_folder(session: &Session, text: &str) -> Result<Id, Failure> {
    let secret = lookup::resolve(session, ResourceKind::Variable, text).await?;
    let is_folder = ids::resource_or_folder(session.api.account(), text)
        .map_or(text.ends_with('/'), |id| id.kind() == ResourceKind::Folder);
    if is_folder && !lookup::is_visible(session, &secret).await? {
        return parse(session, text);
    }
    Ok(secret)
}

/// The folder that has the path of `secret`, if it has contents and no such secret is visible.
pub(super) async fn namesake(session: &Session, secret: &Id) -> Result<Option<Id>, Failure> {
    let Ok(folder) = parse(session, secret.identifier()) else { return Ok(None) };
    let contents = listing(session, &folder, None).await?;
    let is_meant = contents.is_some_and(|found| found.count > 0 || !found.folders.is_empty())
        && !lookup::is_visible(session, secret).await?;
    Ok(is_meant.then_some(folder))
}

/// Such as "1 secret" or "3 secrets".
pub(crate) fn secrets(count: usize) -> String {
    format!("{count} secret{}", if count == 1 { "" } else { "s" })
}

/// A request for a folder below a route such as `folders`.
pub(super) fn request(method: Method, route: &str, folder: &Id) -> ClientRequest {
    let [account, path] = [folder.account().as_str(), folder.identifier()].map(escape_segment);
    ClientRequest::new(method, format!("/{route}/{account}/{path}"))
}

/// What the caller can see in a folder, or of one of its keys. `None` if the server has no folder routes.
pub(super) async fn listing(
    session: &Session,
    folder: &Id,
    key: Option<&str>,
) -> Result<Option<Folder>, Failure> {
    lookup::find(session, request(Method::GET, "folders", folder).query_opt("key", key)).await
}

/// Sends a request, and tells an older server from a missing secret.
pub(super) async fn send(
    session: &Session,
    folder: &Id,
    request: ClientRequest,
) -> Result<ClientResponse, Failure> {
    let sent = Box::pin(session.api.send(Caller::Token(&session.token), request));
    let label = "Waiting for the server";
    let response = while_waiting(label, sent).await?;
    if response.status == StatusCode::NOT_FOUND && listing(session, folder, None).await?.is_none() {
        let message = format!("{} does not support folders; upgrade the server", session.api.url());
        return Err(Failure::new(Exit::NotFound, message));
    }
    Ok(response)
}

/// Sends a change, and returns the response, whatever its status.
pub(crate) async fn post(
    session: &Session,
    folder: &Id,
    change: &FolderChange,
    is_dry_run: bool,
) -> Result<ClientResponse, Failure> {
    let body = serde_json::to_vec(change).context(Exit::Failed, "cannot encode the request")?;
    let request = request(Method::POST, "folders", folder)
        .query_opt("dryRun", is_dry_run.then_some(true))
        .body("application/json", Zeroizing::new(body))
        .retry(if is_dry_run { Retry::Always } else { Retry::WithIdempotencyKey });
    send(session, folder, request).await
}

/// The result of a change.
pub(crate) struct Outcome {
    pub(super) keys: Vec<KeyChange>,
    pub(super) warnings: Vec<String>,
    pub(crate) undo_index: Option<u64>,
}

/// Reads the response to a change, and prints its warnings.
pub(crate) async fn result(
    session: &Session,
    folder: &Id,
    response: ClientResponse,
) -> Result<Outcome, Failure> {
    if response.status == StatusCode::FORBIDDEN && lacks_write_access(session, folder).await {
        return Err(with_hint(&response.to_failure(), write_access_hint(session, folder).await));
    }
    if !response.status.is_success() && response.to_failure().message.contains("unknown field") {
        let hint = "The server runs an earlier release, which lacks an option that you specified.";
        return Err(with_hint(&response.to_failure(), hint));
    }
    let undo_index = response.undo_index;
    let FolderChangeResult { keys, warnings } = parse_response(&response.success()?)?;
    print_warnings(&warnings);
    Ok(Outcome { keys, warnings, undo_index })
}

/// A copy can also be refused because of its source.
async fn lacks_write_access(session: &Session, folder: &Id) -> bool {
    let found = listing(session, folder, None).await.ok().flatten();
    found.is_some_and(|found| !found.can_create || found.keys.iter().any(|key| !key.can_update))
}

pub(super) fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        print_note(format_args!("Warning: {warning}"));
    }
}

pub(crate) async fn write_access_hint(session: &Session, folder: &Id) -> String {
    let role = caller(session, folder.account()).await;
    format!(
        "For write access to the folder, ask an administrator to run `conclave grant {} {} --write`.",
        role.map_or_else(|_| "ROLE".to_owned(), |role| shell_word(&ids::short(&role))),
        shell_word(&ids::short(folder))
    )
}

/// The role that is logged in.
pub(crate) async fn caller(session: &Session, account: &AccountName) -> Result<Id, Failure> {
    let body = session.api.call(&session.token, Method::GET, "/whoami", &[], None).await?;
    let document: Value = parse_response(&body)?;
    Id::from_login(account, document["username"].as_str().unwrap_or_default())
        .context(Exit::Failed, "invalid response from the server")
}

/// The server does not reveal whether a folder is empty or its secrets are hidden.
pub(super) fn no_secrets(folder: &Id) -> Failure {
    let message = format!(
        "{} has no secrets with a value, or you have no privileges on them; check the path with \
         `conclave secret list`",
        ids::short(folder)
    );
    Failure::new(Exit::NotFound, message)
}
