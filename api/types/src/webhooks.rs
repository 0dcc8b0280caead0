//! The webhooks that announce requests for temporary access.

use conclave_domain::model::webhook::Format;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// The settings of a webhook.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct NewWebhook {
    /// The URL of the receiver. It is stored encrypted, and cannot be read back.
    pub url: SecretText,
    /// `whsec_`, followed by 24 to 64 random bytes in Base64. It is stored encrypted, and cannot be read back.
    pub signing_key: SecretText,
    /// The address of the console for links, such as `https://conclave.example.com/ui/`.
    pub console_url: String,
    /// The default is `teams` for a URL of Microsoft Teams, and otherwise `text`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<WebhookFormat>,
    /// The CA certificates of the receiver as PEM. The default is those of the leader's system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_cert: Option<String>,
}

/// The form of a message's body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// For Slack, Mattermost, Google Chat and Discord.
    Text,
    /// An Adaptive Card for Microsoft Teams.
    Teams,
    /// The fields of the request, for programs.
    Json,
}

impl From<WebhookFormat> for Format {
    fn from(format: WebhookFormat) -> Self {
        match format {
            WebhookFormat::Text => Self::Text,
            WebhookFormat::Teams => Self::Teams,
            WebhookFormat::Json => Self::Json,
        }
    }
}

impl From<Format> for WebhookFormat {
    fn from(format: Format) -> Self {
        match format {
            Format::Text => Self::Text,
            Format::Teams => Self::Teams,
            Format::Json => Self::Json,
        }
    }
}

/// A webhook, without its secrets.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WebhookDocument {
    /// The ID of the group whose requests it announces.
    pub group: String,
    /// The form of its messages.
    pub format: WebhookFormat,
    /// The address of the console in its links.
    pub console_url: String,
    /// The role that has configured it.
    pub created_by: String,
    /// When it was configured.
    pub created_at: String,
    /// When the receiver last accepted a message.
    pub delivered_at: Option<String>,
    /// The number of messages that wait, without a test message.
    pub pending: usize,
    /// Whether a test message waits. Once it does not, `failure` is its result.
    pub is_testing: bool,
    /// The number of messages that were given up.
    pub discarded: u64,
    /// Present if the last attempt has failed.
    pub failure: Option<WebhookFailure>,
}

/// Consecutive failures to send a message.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WebhookFailure {
    /// The time of the first.
    pub since: String,
    /// Their number.
    pub attempts: u32,
    /// The last error.
    pub error: String,
}

/// The webhooks that the caller manages.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WebhookList {
    /// Sorted by group.
    pub webhooks: Vec<WebhookDocument>,
}
