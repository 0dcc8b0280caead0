//! Previews and runs of LDAP Sync.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a run would change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LdapSyncDraft {
    /// A policy with only the changes.
    pub changes: String,
    /// The records that would be created.
    pub created: Vec<String>,
    /// The records that would be deleted.
    pub deleted: Vec<String>,
    /// The number of groups in the directory.
    pub groups: usize,
    /// Why the run would stop without `force`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guard: Option<String>,
    /// Always true.
    pub ok: bool,
    /// The number of users in the directory.
    pub people: usize,
    /// The complete policy.
    pub policy: String,
    /// The records that would be disabled or deleted.
    pub removed: Vec<String>,
    /// The number of memberships that would be revoked.
    pub revoked: usize,
    /// The entries that cannot be used.
    pub skipped: Vec<SkippedEntry>,
    /// The number of group members that match no entry.
    pub unknown_members: usize,
    /// The records that would be changed.
    pub updated: Vec<String>,
}

/// An entry of the directory that is left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SkippedEntry {
    /// Why.
    pub reason: String,
    /// The DN of the entry, or the ID of the record.
    pub what: String,
}

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SyncOutcome {
    /// Something was changed.
    Applied,
    /// There was nothing to change.
    Unchanged,
    /// The guard stopped it; nothing was changed.
    Stopped,
    /// It failed. Nothing was changed, or the result is unknown.
    Failed,
}

/// The result of a run. The last ones are stored in a variable in this form.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LdapSyncRun")]
pub struct SyncRun {
    /// When it started.
    pub at: String,
    /// Who started it, or `schedule`.
    pub by: String,
    /// How it ended.
    pub outcome: SyncOutcome,
    /// Why it was stopped or failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of users in the directory.
    pub people: usize,
    /// The number of groups in the directory.
    pub groups: usize,
    /// The number of entries that were left out.
    pub skipped: usize,
    /// The number of records that were created.
    pub created: usize,
    /// The number of records that were changed.
    pub updated: usize,
    /// The number of records that were disabled or deleted.
    pub removed: usize,
    /// The policy version that it created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_version: Option<u32>,
}

impl SyncOutcome {
    /// The name of the outcome, as in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::Unchanged => "unchanged",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
        }
    }
}
