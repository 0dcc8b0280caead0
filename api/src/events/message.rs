//! The messages that a watcher receives.

use conclave_operations::results::HistoryEvent;
use schemars::JsonSchema;
use serde::Serialize;

/// The data of a message in the event stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "EventData")]
pub enum Message {
    /// The events of one log entry.
    Change(Change),
    /// A membership, permission or ownership of a role that the caller holds has changed, or a variable in one of its
    /// folders was deleted.
    AccessChanged {
        /// The index of the log entry.
        index: u64,
    },
    /// All messages up to an index have been sent.
    Progress {
        /// The log index.
        index: u64,
        /// The time since the node was last in sync with the leader, in milliseconds.
        stale_ms: u64,
    },
    /// The stream is closing.
    End {
        /// Why the stream is closing.
        reason: EndReason,
    },
}

impl Message {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Change(_) => "change",
            Self::AccessChanged { .. } => "access-changed",
            Self::Progress { .. } => "progress",
            Self::End { .. } => "end",
        }
    }

    pub(super) const fn index(&self) -> Option<u64> {
        match self {
            Self::Change(Change { index, .. })
            | Self::AccessChanged { index }
            | Self::Progress { index, .. } => Some(*index),
            Self::End { .. } => None,
        }
    }
}

/// The events of one log entry that are visible to the caller and match the filter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "EventChange")]
pub struct Change {
    /// The index of the log entry.
    pub index: u64,
    /// The time of the request.
    pub at: String,
    /// The role that sent the request. Only auditors receive this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The client's IP address. Only auditors receive this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_ip: Option<String>,
    /// The request ID. Only auditors receive this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// The events, unless the message is truncated.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<HistoryEvent>,
    /// The number of events, if the message is truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<usize>,
    /// Whether the events are omitted because there are more than 1,000.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncated: bool,
}

/// The reason why an event stream closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum EndReason {
    /// The requested index was reached.
    Until,
    /// The access token or session has expired.
    TokenExpired,
    /// The credential is no longer accepted.
    Forbidden,
    /// The node is draining or shutting down.
    Draining,
    /// The node cannot provide current data.
    Stale,
    /// The next entries are no longer retained.
    Compacted,
    /// The cluster was restored or recovered, or a site was promoted.
    Diverged,
}
