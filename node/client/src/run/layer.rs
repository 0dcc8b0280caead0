//! Reads one folder of `--from`. The values come from Vault's API, which earlier releases also have.

use std::collections::BTreeMap;

use conclave_api_types::folders::Folder;
use conclave_common::exit::{Exit, Failure};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use super::server::Server;
use crate::api::{ClientRequest, escape_segment, parse_response};
use crate::retry::Retry;

/// The keys directly in a folder.
#[derive(Default, Deserialize)]
pub(super) struct Layer {
    pub(super) data: BTreeMap<String, Value>,
    pub(super) warnings: Option<Vec<String>>,
}

/// `None` if the server is older or busy. The command can start without a listing.
pub(super) async fn list(server: &Server, path: &str) -> Option<Folder> {
    let [account, path] = [server.account(), path].map(escape_segment);
    let request = ClientRequest::new(Method::GET, format!("/folders/{account}/{path}"));
    let response = server.send(request.retry(Retry::Never)).await.ok()?;
    parse_response(&response.success().ok()?).ok()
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
    if response.status != StatusCode::NOT_FOUND {
        let body = response.success();
        return parse_response(
            &body.map_err(|failure| Failure::new(failure.exit, format!("{path}: {failure}")))?,
        );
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
    if response.status.is_client_error() { Ok(false) } else { response.success().map(|_| true) }
}

pub(super) fn no_secrets(path: &str) -> Failure {
    let message = format!(
        "no secrets found directly under {path}; check the path and your privileges with \
         `conclave variable list`"
    );
    Failure::new(Exit::NotFound, message)
}
