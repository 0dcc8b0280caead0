//! The filters of `conclave audit` and `conclave history`, which are the same over HTTPS and the admin socket.
//! Their field names are those of the query parameters. Times are in the format of
//! [`crate::time::milliseconds`], whose order is that of the text.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The results that an audit record can have.
pub const RESULTS: [&str; 2] = ["success", "failure"];
/// A subject of the record of every move, by which the index finds them all.
pub const MOVE_SUBJECT: &str = "secret-moved";

/// Selects audit records. Absent fields match everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditFilter {
    /// From this record number on.
    pub from: u64,
    /// Written by this node.
    pub node: Option<u64>,
    /// Requested by this role.
    pub user: Option<String>,
    /// With this operation.
    pub operation: Option<String>,
    /// With one of [`RESULTS`].
    pub result: Option<String>,
    /// About this resource or role.
    pub subject: Option<String>,
    /// With this request ID.
    pub request: Option<String>,
    /// At this time or later.
    pub since: Option<String>,
    /// Before this time.
    pub until: Option<String>,
    /// With this event type.
    pub msgid: Option<String>,
    /// With all of these words in the message or client address, ignoring case.
    pub words: Option<String>,
    /// Without the requests that the web console sends to display a page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hide_page_views: bool,
}

/// Selects entries of the history. Absent fields match everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryFilter {
    /// From this index on.
    #[serde(default)]
    pub from: u64,
    /// Events of the entry `from` to skip, because the previous page had them.
    #[serde(default)]
    pub from_event: usize,
    /// Up to this index.
    #[serde(default)]
    pub to: Option<u64>,
    /// Requested by this role.
    #[serde(default)]
    pub role: Option<String>,
    /// Events about this resource, role, node or certificate.
    #[serde(default)]
    pub about: Option<String>,
    /// Events of this type.
    #[serde(default)]
    pub event: Option<String>,
    /// Requested at this time or later.
    #[serde(default)]
    pub since: Option<String>,
    /// Requested before this time.
    #[serde(default)]
    pub until: Option<String>,
}

/// Whether a time is at or after `since`, and before `until`.
pub fn is_within(at: &str, since: Option<&str>, until: Option<&str>) -> bool {
    since.is_none_or(|since| at >= since) && until.is_none_or(|until| at < until)
}
