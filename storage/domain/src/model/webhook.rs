//! The webhook that announces the requests for a group. The types are stored as they are declared, so variants are only
//! ever appended.

use serde::{Deserialize, Serialize};

use super::access_request::RequestNumber;
use crate::types::id::RoleId;
use crate::types::sealed::Sealed;
use crate::types::time::Timestamp;

/// How many messages wait for one receiver. A further one replaces the oldest.
pub const PENDING_MAX: usize = 200;

/// Where and how the messages are sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// The URL and the signing key. They are not variables, so that nobody can name a secret that they cannot read.
    pub secrets: Sealed,
    /// What the receiver expects.
    pub format: Format,
    /// The CA certificates of the receiver as PEM; by default those of the system.
    pub ca_cert: Option<String>,
    /// The address of the console for the readers of a message, with a trailing slash.
    pub console_url: String,
}

/// The form of a message's body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    /// An object with only `text`.
    Text,
    /// An Adaptive Card for Microsoft Teams.
    Teams,
    /// The fields of the request, for programs.
    Json,
}

/// The webhook of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// Its receiver.
    pub receiver: Receiver,
    /// The role that has configured it.
    pub created_by: RoleId,
    /// When. It identifies these settings.
    pub created_at: Timestamp,
}

/// A message to send. Its content is read from the request, whose terms and outcome never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A request waits for approval.
    Requested(RequestNumber),
    /// A request has started its membership, or was closed without one.
    Decided(RequestNumber),
    /// A test, with a random ID.
    Test(RequestNumber),
}

impl Message {
    /// Whether it is a test.
    pub fn is_test(&self) -> bool {
        matches!(self, Self::Test(_))
    }
}

/// What a webhook has to send, and how it has fared.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deliveries {
    /// The messages, in the order in which they are sent.
    pub pending: Vec<Message>,
    /// When the receiver last accepted one.
    pub delivered_at: Option<Timestamp>,
    /// The failures since then.
    pub outage: Option<Outage>,
    /// How many messages were given up.
    pub discarded: u64,
}

/// Consecutive failures to send.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// The time of the first.
    pub since: Timestamp,
    /// Their number.
    pub attempts: u32,
    /// The last error. It contains no part of the URL.
    pub error: String,
}

/// The result of an attempt to send a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attempt {
    /// The receiver has accepted it.
    Delivered,
    /// It has failed with this error, and is repeated unless it is a test.
    Failed(String),
    /// It has failed with this error, and is given up.
    Abandoned(String),
    /// Its request no longer exists.
    Obsolete,
}

/// A command about the webhook of a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WebhookCommand {
    /// Creates or replaces it. Pending messages go to the new receiver.
    Set(Box<Receiver>),
    /// Deletes it with its pending messages.
    Delete,
    /// Puts a test message with this ID before all others.
    Test(RequestNumber),
    /// The leader has tried to send a message with the settings of this time.
    Record(Timestamp, Message, Attempt),
}
