//! `status`: the configured server, its health, and who is logged in.

use std::io::{IsTerminal, stdout};

use conclave_api_types::authn::WhoAmI;
use conclave_api_types::requests::AccessRequestList;
use conclave_api_types::status::Readiness;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, HttpsClient, escape_segment, parse_response};
use crate::session;
use crate::terminal::output::OutputFormat;

#[derive(Serialize)]
struct Status<'a> {
    url: &'a str,
    account: &'a str,
    node: Option<&'a str>,
    role: Option<&'a str>,
    version: Option<&'a str>,
    ready: bool,
    degraded: bool,
    reason: Option<&'a str>,
    login: Option<&'a str>,
    login_error: Option<&'a str>,
    /// `None` if it is unknown.
    requests_to_approve: Option<usize>,
}

/// `conclave status`.
///
/// # Errors
/// When no server is configured, or it is not ready. A missing login is part of the result, not an error.
pub async fn status(output: OutputFormat) -> Result<(), Failure> {
    let api = session::anonymous()?;
    let Readiness { ready, reason } = fetch(&api, "/health/ready").await?;
    let health: Value = fetch(&api, "/health").await?;
    // A sealed node serves only its health.
    let info: Value = fetch(&api, "/info").await.unwrap_or_default();
    let identity = if ready { caller().await.map(Some) } else { Ok(None) };
    let caller = identity.iter().flatten().next();
    let status = Status {
        url: api.url(),
        account: api.account(),
        node: info["container"].as_str(),
        role: health["role"].as_str(),
        version: info["release"].as_str(),
        ready,
        degraded: health["degraded"] == true,
        reason: reason.as_deref().or(health["writes"]["message"].as_str()),
        login: caller.map(|(identity, _)| identity.username.as_str()),
        login_error: identity.as_ref().err().map(|failure| failure.message.as_str()),
        requests_to_approve: caller.and_then(|(_, count)| *count),
    };
    output.show(&status, || status.to_text())?;
    if ready { Ok(()) } else { Err(Failure::new(Exit::Unavailable, "the server is not ready")) }
}

/// Who is logged in, and how many requests they can approve. A failure to count them is not one of the login.
async fn caller() -> Result<(WhoAmI, Option<usize>), Failure> {
    let (api, token) = session::session().await?;
    let identity = api.send(Caller::Token(&token), ClientRequest::new(Method::GET, "/whoami"));
    let identity = parse_response(&identity.await?.success()?)?;
    let list =
        ClientRequest::new(Method::GET, format!("/requests/{}", escape_segment(api.account())));
    let list = api.send(Caller::Token(&token), list.query("limit", "1").retry(Retry::Never)).await;
    let list = list.and_then(|response| parse_response::<AccessRequestList>(&response.success()?));
    Ok((identity, list.ok().and_then(|list| list.to_approve)))
}

/// Health routes return their document with an error status too.
async fn fetch<T: DeserializeOwned>(api: &HttpsClient, path: &str) -> Result<T, Failure> {
    let request = ClientRequest::new(Method::GET, path).retry(Retry::Never);
    let response = api.send(Caller::Anonymous, request).await?;
    parse_response(&response.body).map_err(|invalid| response.success().err().unwrap_or(invalid))
}

impl Status<'_> {
    fn to_text(&self) -> Text {
        let health = match (self.ready, self.degraded) {
            (false, _) => "not ready",
            (true, true) => "degraded",
            (true, false) => "healthy",
        };
        let requests =
            self.requests_to_approve.filter(|count| *count > 0 && stdout().is_terminal());
        let requests = requests
            .map(|count| format!("{count} waiting for your approval; see `conclave request list`"));
        let rows = [
            ("Server", Some(self.url)),
            ("Version", self.version),
            ("Node", self.node),
            ("Role", self.role),
            ("Health", Some(health)),
            ("Reason", self.reason),
            ("Account", Some(self.account)),
            ("Login", self.login.or(self.login_error)),
            ("Requests", requests.as_deref()),
        ];
        let rows = rows
            .into_iter()
            .filter_map(|(label, value)| Some(vec![label.to_owned(), value?.to_owned()]));
        Text::table(&rows.collect::<Vec<_>>())
    }
}
