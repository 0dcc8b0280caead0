//! The operator's requests over HTTPS, with the saved login.

use std::time::Duration;

use conclave_api_types::console::Changes;
use conclave_common::exit::{Exit, Failure};
use conclave_common::text::Text;
use conclave_domain::types::id::ResourceKind;
use reqwest::{Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::lookup;
use crate::api::retry::Retry;
use crate::api::{Caller, ClientRequest, ClientResponse, parse_response};
use crate::args::ids;
use crate::session::Session;

/// The webservice that guards audit records and the change history.
pub const AUDIT: &str = "conjur/audit";
/// The webservice that guards information about the cluster.
const CLUSTER: &str = "conjur/cluster";
/// The webservice that guards the seeds of followers.
const SEEDS: &str = "conjur/seed-generation";
/// Shorter than the time limit of a request.
const WAIT_SECONDS: u32 = 20;

/// An operation on the cluster.
pub struct OperationRequest<'a> {
    /// Its route.
    pub path: &'a str,
    /// The member that must carry it out; any by default.
    pub node: Option<&'a str>,
    /// Its JSON; `None` for a GET.
    pub body: Option<Zeroizing<Vec<u8>>>,
    /// How long it may take.
    pub deadline: Duration,
    /// Whether it needs only the privilege to view the cluster.
    pub is_read: bool,
    /// Whether it may be sent again after a temporary error.
    pub is_repeatable: bool,
}

/// A login that is renewed for as long as a command runs.
pub struct Operator {
    session: Session,
    cursor: Option<String>,
}

impl Operator {
    /// Logs in, even without a leader, which is when the status is needed most.
    ///
    /// # Errors
    /// When no server or login is configured, or the server refuses the login.
    pub async fn open() -> Result<Self, Failure> {
        let session = Session::open_with(|api| api.logs_in_locally = true).await?;
        Ok(Self { session, cursor: None })
    }

    /// Whether the login has the privilege to view the cluster. Unlike an attempt, this is never audited as a failure.
    pub async fn may_view_cluster(&self) -> bool {
        self.holds("read", CLUSTER).await
    }

    async fn holds(&self, privilege: &str, webservice: &str) -> bool {
        let Ok(id) = ids::literal(self.session.api.account(), ResourceKind::Webservice, webservice)
        else {
            return false;
        };
        let found = lookup::resource(&self.session, &id).await.ok().flatten();
        found.is_some_and(|webservice| webservice.privileges.iter().any(|name| name == privilege))
    }

    /// Reads a document that needs `read` on `webservice`. The fields of `filter` become query parameters.
    ///
    /// # Errors
    /// When the server refuses, or does not respond.
    pub async fn get<T: DeserializeOwned>(
        &mut self,
        webservice: &str,
        path: &str,
        filter: &impl Serialize,
    ) -> Result<T, Failure> {
        let mut request = ClientRequest::new(Method::GET, path);
        for (name, value) in json!(filter).as_object().into_iter().flatten() {
            if let Value::String(text) = value {
                request = request.query(name, text);
            } else {
                request = request.query_opt(name, Some(value).filter(|value| !value.is_null()));
            }
        }
        let response = self.send(request).await?;
        parse_response(&with_hint(response, webservice)?)
    }

    /// Sends an operation, and returns the JSON of its response.
    ///
    /// # Errors
    /// As [`Self::get`]. If the operation itself fails, the failure is the same as on the admin socket.
    pub async fn operate(
        &mut self,
        operation: OperationRequest<'_>,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let OperationRequest { path, node, body, deadline, is_read, is_repeatable } = operation;
        let request = match body {
            Some(body) => ClientRequest::new(Method::POST, path).body("application/json", body),
            None => ClientRequest::new(Method::GET, path),
        };
        let retry = if is_repeatable { Retry::Always } else { Retry::UnlessSent };
        let response =
            self.send(request.query_opt("node", node).timeout(deadline).retry(retry)).await?;
        if response.status.is_success() {
            return Ok(response.body);
        }
        let document: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let exit = document["error"]["exit"].as_u64().and_then(|code| code.try_into().ok());
        match exit.zip(document["error"]["message"].as_str()) {
            Some((code, message)) => {
                Err(Failure::with_text(Exit::from_code(code), &Text::document(message)))
            }
            None if response.status == StatusCode::NOT_FOUND && response.body.is_empty() => {
                let text = "the server does not offer this command over HTTPS; upgrade it, or run the command on a node with --config FILE";
                Err(Failure::new(Exit::NotFound, text))
            }
            None if is_read => with_hint(response, CLUSTER),
            None => response.success(),
        }
    }

    /// Requests a seed for a follower from the account's seed service, and returns the contents of its file.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn follower_seed(
        &mut self,
        parameters: &[(&str, &str)],
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        let account = crate::api::escape_segment(self.session.api.account());
        let request =
            ClientRequest::new(Method::POST, format!("/configuration/{account}/seed/follower"));
        self.send(request.form(parameters)).await?.success().map_err(|failure| {
            if !matches!(failure.exit, Exit::Forbidden | Exit::NotFound) {
                return failure;
            }
            let hint = "Over HTTPS, this command requires the execute privilege on \
                        webservice:conjur/seed-generation, and is allowed only for the accounts in api.seed_accounts.";
            Failure::with_text(failure.exit, &Text::document(&failure.message).then(hint))
        })
    }

    /// Fails unless the seed service would serve this login. `seed_accounts` is the setting of that name, as TOML.
    ///
    /// # Errors
    /// As [`Self::follower_seed`].
    pub async fn check_seed_service(&mut self, seed_accounts: &str) -> Result<(), Failure> {
        let is_listed = seed_accounts
            .split(['"', '\''])
            .skip(1)
            .step_by(2)
            .any(|name| name == self.session.api.account());
        if is_listed && self.holds("execute", SEEDS).await {
            return Ok(());
        }
        // This obtains the service's own refusal: it checks the caller before it refuses a request without a host
        // name. Either is audited as a failure.
        match self.follower_seed(&[]).await {
            Err(failure) if failure.exit != Exit::Refused => Err(failure),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    async fn send(&mut self, request: ClientRequest) -> Result<ClientResponse, Failure> {
        self.session.renew().await?;
        self.session.api.send(Caller::Token(&self.session.token), request).await
    }

    /// Waits for a change, and returns whether to read the trail again. Reading it is recorded too, so
    /// polling it would find a new record every time.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn wait_for_audit_records(&mut self) -> Result<bool, Failure> {
        let query = json!({ "after": self.cursor, "wait": WAIT_SECONDS });
        let Changes { cursor, topics } = self.get(AUDIT, "/changes", &query).await?;
        // The first field is the position in the audit chain, and is zero once the privilege is revoked.
        let is_revoked = cursor.starts_with("0.");
        let is_first = self.cursor.replace(cursor).is_none();
        Ok(is_first || is_revoked || topics.iter().any(|topic| topic == "audit"))
    }
}

fn with_hint(response: ClientResponse, webservice: &str) -> Result<Zeroizing<Vec<u8>>, Failure> {
    if !matches!(response.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
        return response.success();
    }
    let Failure { exit, message } = response.to_failure();
    let text = Text::document(&message).then(format_args!(
        "Over HTTPS, this command requires the read privilege on webservice:{webservice}. \
         Ask an administrator to grant it, or run the command on a node with --config FILE. \
         If the webservice does not exist, it must first be declared in the root policy."
    ));
    Err(Failure::with_text(exit, &text))
}
