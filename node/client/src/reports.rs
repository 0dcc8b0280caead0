//! Reads the operator's reports over HTTPS with the saved login: audit records, history and cluster status.

use conclave_api_types::console::Changes;
use conclave_common::exit::Failure;
use conclave_common::text::Text;
use reqwest::{Method, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::api::{Caller, ClientRequest, parse_response};
use crate::session::Session;

/// The webservice that guards audit records and the change history.
pub const AUDIT: &str = "conjur/audit";
/// The webservice that guards information about the cluster.
pub const CLUSTER: &str = "conjur/cluster";
/// Shorter than the time limit of a request.
const WAIT_SECONDS: u32 = 20;

/// A login that is renewed for as long as a command reads reports.
pub struct Reports {
    session: Session,
    cursor: Option<String>,
}

impl Reports {
    /// Logs in, even without a leader, which is when the status is needed most.
    ///
    /// # Errors
    /// When no server or login is configured, or the server refuses the login.
    pub async fn open() -> Result<Self, Failure> {
        let session = Session::open_with(|api| api.logs_in_locally = true).await?;
        Ok(Self { session, cursor: None })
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
        self.session.renew().await?;
        let response = self.session.api.send(Caller::Token(&self.session.token), request).await?;
        if matches!(response.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
            let Failure { exit, message } = response.to_failure();
            let text = Text::document(&message).then(format_args!(
                "Over HTTPS, this command requires the read privilege on webservice:{webservice}. \
                 Ask an administrator to grant it, or run the command on a node with --config FILE. \
                 If the webservice does not exist, it must first be declared in the root policy."
            ));
            return Err(Failure::with_text(exit, &text));
        }
        parse_response(&response.success()?)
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
