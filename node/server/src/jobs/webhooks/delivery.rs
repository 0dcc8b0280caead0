//! One attempt to send a message, and the record of its result.

use std::time::Duration;

use conclave_api_core::credentials::seal_labels::webhook_label;
use conclave_api_core::credentials::webhook_secrets::{SigningKey, WebhookSecrets};
use conclave_common::exit::Failure;
use conclave_control::Control;
use conclave_domain::model::command::Command;
use conclave_domain::model::webhook::{Attempt, Message, Webhook, WebhookCommand};
use conclave_domain::state::State;
use conclave_domain::types::id::RoleId;
use conclave_outbound::client::OutboundError;
use conclave_outbound::client::server_call::ServerCall;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, StatusCode};

use super::formats;
use super::notice::Notice;
use crate::running_node::RunningNode;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// A receiver or its firewall may reject one message with these, which must not block the later ones forever.
const REJECTIONS: [StatusCode; 4] = [
    StatusCode::BAD_REQUEST,
    StatusCode::FORBIDDEN,
    StatusCode::PAYLOAD_TOO_LARGE,
    StatusCode::UNPROCESSABLE_ENTITY,
];
/// After this many failures, which take about 20 minutes, a rejected message is given up.
const FAILURES_MAX: u32 = 10;

pub(super) struct Delivery {
    group: RoleId,
    webhook: Webhook,
    message: Message,
    /// `None` if the request no longer exists.
    body: Option<String>,
    failures: u32,
}

impl Delivery {
    pub(super) fn new(
        state: &State,
        group: &RoleId,
        webhook: &Webhook,
        message: Message,
        failures: u32,
    ) -> Self {
        let notice = Notice::of(state, group, webhook, message);
        let body = notice.map(|notice| formats::body(&notice, webhook.receiver.format).to_string());
        Self { group: group.clone(), webhook: webhook.clone(), message, body, failures }
    }

    /// Fails only if the result cannot be recorded. The message is then sent again.
    pub(super) async fn run(self, node: &RunningNode, control: &Control) -> Result<(), Failure> {
        let attempt = match &self.body {
            None => Attempt::Obsolete,
            Some(body) => match self.send(node, control, body).await {
                Ok(status) => judge(status, self.failures),
                Err(error) => Attempt::Failed(error),
            },
        };
        let record = WebhookCommand::Record(self.webhook.created_at, self.message, attempt);
        control.commit(Command::Webhook(self.group, record)).await?;
        Ok(())
    }

    async fn send(
        &self,
        node: &RunningNode,
        control: &Control,
        body: &str,
    ) -> Result<StatusCode, String> {
        let (secrets, key) =
            self.open(node).ok_or("the leader cannot decrypt the URL and the signing key")?;
        let (id, timestamp) = (id(self.message), control.now().seconds());
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for (name, value) in [
            ("webhook-signature", key.sign(&id, timestamp, body)),
            ("webhook-timestamp", timestamp.to_string()),
            ("webhook-id", id),
        ] {
            headers.insert(name, HeaderValue::try_from(value).map_err(|error| error.to_string())?);
        }
        let call = ServerCall {
            method: Method::POST,
            url: secrets.url.0.to_string(),
            headers,
            body: body.to_owned().into(),
            ca_pem: self.webhook.receiver.ca_cert.clone(),
            client_certificate: None,
            server_name: None,
        };
        let response =
            node.app.outbound.call_server_within(call, RESPONSE_BYTES_MAX, TIMEOUT).await;
        response.map(|response| response.status()).map_err(|error| explain(&error))
    }

    fn open(&self, node: &RunningNode) -> Option<(WebhookSecrets, SigningKey)> {
        let (cipher, label) = (node.core.keys.cipher()?, webhook_label(&self.group));
        let json = cipher.open_labelled(&label, &self.webhook.receiver.secrets).ok()?;
        let secrets: WebhookSecrets = serde_json::from_slice(json.expose_secret()).ok()?;
        let key = SigningKey::parse(&secrets.signing_key.0)?;
        Some((secrets, key))
    }
}

/// It is the same in every attempt, so that the receiver can recognize a repetition.
fn id(message: Message) -> String {
    match message {
        Message::Requested(number) => format!("msg_{number}_requested"),
        Message::Decided(number) => format!("msg_{number}_decided"),
        Message::Test(number) => format!("msg_{number}_test"),
    }
}

fn judge(status: StatusCode, failures: u32) -> Attempt {
    let error = format!("the receiver returned {status}");
    if status.is_success() {
        Attempt::Delivered
    } else if failures >= FAILURES_MAX && REJECTIONS.contains(&status) {
        Attempt::Abandoned(error)
    } else {
        Attempt::Failed(error)
    }
}

/// Some errors name the host or its address, and some services have their secret in the host name.
fn explain(error: &OutboundError) -> String {
    match error {
        OutboundError::Forbidden(_) => {
            "the receiver's address is not allowed; see the setting api.outbound_networks".to_owned()
        }
        OutboundError::Unreachable(why) if why.starts_with("TLS") => {
            "the TLS handshake failed; check the receiver's certificate, and the CA certificates of the webhook"
                .to_owned()
        }
        OutboundError::Unreachable(_) => {
            "the connection failed; check the URL, and the leader's DNS, firewall and proxy".to_owned()
        }
        OutboundError::Url(_)
        | OutboundError::Authorities(_)
        | OutboundError::Rehearsal(_)
        | OutboundError::Timeout(_)
        | OutboundError::Status(_)
        | OutboundError::OAuth(..)
        | OutboundError::InvalidResponse(_) => error.to_string(),
    }
}
