//! Previews and runs of LDAP Sync.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::field::SecretText;

/// A preview of an LDAP Sync run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LdapSyncDraft {
    /// A policy with only the changes. If the run needs several loads, this is the first.
    pub changes: String,
    /// The records that would be created.
    pub created: Vec<String>,
    /// The records that would be deleted.
    pub deleted: Vec<String>,
    /// The number of groups in the directory.
    pub groups: usize,
    /// The reason that the run would be blocked unless `force` is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guard: Option<String>,
    /// The records that are renamed, replaced, rebound, held back or incomplete.
    #[serde(default)]
    pub notes: Vec<SkippedEntry>,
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

/// A directory entry that was skipped, or a note about a record.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SkippedEntry {
    /// The reason that the entry was skipped, or the note.
    pub reason: String,
    /// The DN of the entry, or the ID of the record.
    pub what: String,
}

/// The outcome of an LDAP Sync run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SyncOutcome {
    /// Changes were applied.
    Applied,
    /// No changes were required.
    Unchanged,
    /// The run exceeded the removal limit. No changes were applied.
    Stopped,
    /// The run failed. Its last load was not applied, or the result is unknown.
    Failed,
}

/// The result of an LDAP Sync run. Recent results are stored in a variable in this format.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "LdapSyncRun")]
pub struct SyncRun {
    /// The start time.
    pub at: String,
    /// The role that started the run, or `schedule`.
    pub by: String,
    /// The outcome of the run.
    pub outcome: SyncOutcome,
    /// The reason that the run was stopped or failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of users in the directory.
    pub people: usize,
    /// The number of groups in the directory.
    pub groups: usize,
    /// The number of skipped entries.
    pub skipped: usize,
    /// The number of users and groups that were held back. The notes of the preview explain each.
    #[serde(default)]
    pub held: usize,
    /// The number of records that were created.
    pub created: usize,
    /// The number of records that were changed.
    pub updated: usize,
    /// The number of records that were disabled or deleted.
    pub removed: usize,
    /// The policy version created by the run.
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

/// An unsaved LDAP Sync profile to test.
#[derive(Deserialize, JsonSchema)]
pub struct LdapTestRequest {
    /// The annotations of the profile, without the prefix `ldap-sync/`.
    pub settings: BTreeMap<String, String>,
    /// The password of the `bind_dn` account. A stored password is never used.
    pub bind_password: Option<SecretText>,
    /// PEM-encoded CA certificates. The default is the system trust store.
    pub tls_ca_cert: Option<String>,
    /// If true, search for users and groups instead of testing the connection to each server.
    #[serde(default)]
    pub search: bool,
    /// A login to test. Implies `search`.
    pub login: Option<LdapTestLogin>,
}

/// The credentials of a directory user.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LdapTestLogin {
    /// The search filter, in which `%s` is replaced with the username.
    pub filter_template: String,
    /// The attribute with the name of the imported user, if the filter compares another one.
    pub login_attribute: Option<String>,
    /// The username.
    pub username: String,
    /// The directory password.
    pub password: SecretText,
}

/// The entries that a test found. Each list contains at most 200 items.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct LdapTestResult {
    /// The total number of users.
    pub user_count: usize,
    /// The usernames.
    pub users: Vec<String>,
    /// The total number of groups.
    pub group_count: usize,
    /// The group names.
    pub groups: Vec<String>,
    /// The total number of skipped entries.
    pub skipped_count: usize,
    /// The entries that cannot be imported.
    pub skipped: Vec<SkippedEntry>,
    /// The user whose login was tested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<LdapTestUser>,
}

/// A user whose password the directory accepted.
#[derive(Debug, Serialize, JsonSchema)]
pub struct LdapTestUser {
    /// The username as it appears in the directory.
    pub name: String,
    /// The groups that contain the user, directly or through nested groups.
    pub groups: Vec<String>,
}
