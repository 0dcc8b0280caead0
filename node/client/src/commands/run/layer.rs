//! Reads one folder of `--from`. The values come from Vault's API, which earlier releases also have.

use std::collections::BTreeMap;

use conclave_api_types::folders::Folder;
use conclave_common::exit::{Exit, Failure};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::server::Server;
use crate::api::kv_value::KvValue;
use crate::api::retry::Retry;
use crate::api::{ClientRequest, ClientResponse, escape_segment, parse_response};

/// The keys directly in a folder.
#[derive(Default, Deserialize)]
pub(super) struct Layer {
    pub(super) data: BTreeMap<String, KvValue>,
    pub(super) warnings: Option<Vec<String>>,
}

/// `None` if the server has no folder routes, or if it fails to list a folder that overrides no other.
///
/// Only the listing shows that an overriding key exists although it cannot be read. For the first folder, it merely
/// adds warnings, so a busy server does not delay the command.
pub(super) async fn list(
    server: &Server,
    path: &str,
    is_overriding: bool,
) -> Result<Option<Folder>, Failure> {
    if !is_overriding {
        return Ok(list_page(server, path, 0, Retry::Never).await.ok().flatten());
    }
    let page = |offset| list_page(server, path, offset, Retry::Always);
    let Some(mut folder) = page(0).await? else { return Ok(None) };
    while folder.keys.len() < folder.count {
        match page(folder.keys.len()).await? {
            Some(next) if !next.keys.is_empty() => folder.keys.extend(next.keys),
            Some(_) | None => break,
        }
    }
    Ok(Some(folder))
}

async fn list_page(
    server: &Server,
    path: &str,
    offset: usize,
    retry: Retry,
) -> Result<Option<Folder>, Failure> {
    let [account, escaped] = [server.account(), path].map(escape_segment);
    let request = ClientRequest::new(Method::GET, format!("/folders/{account}/{escaped}"));
    let request = request.query_opt("offset", (offset > 0).then_some(offset));
    let response = server.send(request.retry(retry)).await?;
    if response.status == StatusCode::NOT_FOUND {
        return Ok(None);
    }
    parse_in(path, response).map(Some)
}

fn parse_in<T: DeserializeOwned>(path: &str, response: ClientResponse) -> Result<T, Failure> {
    let body = response.success();
    parse_response(
        &body.map_err(|failure| Failure::new(failure.exit, format!("{path}: {failure}")))?,
    )
}

/// Reads a folder. It may be empty only if it has company, and if the caller cannot be missing a privilege.
pub(super) async fn read(
    server: &Server,
    path: &str,
    listing: Option<&Folder>,
    is_one_of_several: bool,
) -> Result<Layer, Failure> {
    // Reading an empty path would be audited as a failure.
    let is_listed_empty = listing.is_some_and(|folder| {
        folder.count == folder.keys.len() && folder.keys.iter().all(|key| key.version.is_none())
    });
    if is_one_of_several && is_listed_empty && is_fully_readable(server, path).await? {
        return Ok(Layer::default());
    }
    let escaped = path.split('/').map(escape_segment).collect::<Vec<_>>().join("/");
    let request = ClientRequest::new(Method::GET, format!("/v1/conjur/{escaped}"));
    let response = server.send_vault(request.without_printed_warnings()).await?;
    // Without a visible key, a misspelled path is as likely as a missing privilege.
    let is_unknown = response.status == StatusCode::FORBIDDEN
        && (listing.is_none() || is_listed_empty)
        && (is_one_of_several || !server.is_edge().await);
    if response.status != StatusCode::NOT_FOUND && !is_unknown {
        return parse_in(path, response);
    }
    if is_one_of_several && !is_listed_empty && is_fully_readable(server, path).await? {
        return Ok(Layer::default());
    }
    Err(no_secrets(path))
}

/// Whether a folder permit applies, so that a missing key does not exist rather than being hidden.
pub(super) async fn is_fully_readable(server: &Server, path: &str) -> Result<bool, Failure> {
    let [account, path] = [server.account(), path].map(escape_segment);
    let request = ClientRequest::new(Method::GET, format!("/resources/{account}/folder/{path}"));
    let response =
        server.send(request.query("check", "true").query("privilege", "execute")).await?;
    let is_denied =
        response.status.is_client_error() && response.status != StatusCode::TOO_MANY_REQUESTS;
    if is_denied { Ok(false) } else { response.success().map(|_| true) }
}

pub(super) fn no_secrets(path: &str) -> Failure {
    let message = format!(
        "no secrets found directly under {path}; check the path and your privileges with \
         `conclave secret list`"
    );
    Failure::new(Exit::NotFound, message)
}
