//! Differences between two versions of the policy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A policy record that was added, changed or removed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RowDifference {
    /// The type of change: `added`, `changed` or `removed`.
    pub change: String,
    /// The type of record: `resource`, `membership`, `permission`, `annotation` or `restriction`.
    pub kind: String,
    /// The ID of the resource or role that the record belongs to.
    pub id: String,
    /// The member in a membership, or the role that holds a permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The name of the privilege or annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The previous attributes, or null if the record was added.
    pub before: Option<RowAttributes>,
    /// The new attributes, or null if the record was removed.
    pub after: Option<RowAttributes>,
}

/// The attributes of a policy record. Attributes that do not apply are omitted.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RowAttributes {
    /// The owner of a resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Whether a membership has the admin option.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_option: Option<bool>,
    /// When a temporary membership expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// The value of an annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The networks from which a role can log in. An empty list allows all networks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restricted_to: Option<Vec<String>>,
    /// The policy that declares the record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
}

/// A page of the net differences between two points in time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Diff {
    /// The log index of the earlier state.
    pub from: u64,
    /// The log index of the later state.
    pub to: u64,
    /// The total number of rows across all pages.
    pub count: usize,
    /// The total number of variables across all pages.
    pub variable_count: usize,
    /// The log index after which `variables` is complete. It is greater than `from` if older history has expired.
    pub variables_after: u64,
    /// The policy records that differ, sorted by type and ID.
    pub rows: Vec<RowDifference>,
    /// The variables that have new versions, sorted by ID.
    pub variables: Vec<NewVersions>,
}

/// The versions that were added to a variable during a period.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NewVersions {
    /// The ID of the variable.
    pub id: String,
    /// The number of versions that were added.
    pub count: usize,
    /// The last version that was added.
    pub latest: u32,
}
