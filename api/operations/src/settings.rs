//! The results of the `conclave cluster config` commands.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A key whose value has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigChange {
    /// The dotted key.
    pub key: String,
    /// The old value.
    pub from: String,
    /// The new value.
    pub to: String,
}

/// The result of a reload.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReloadResult {
    /// Changes that are active now.
    pub applied: Vec<ConfigChange>,
    /// Changes that need a restart.
    pub needs_restart: Vec<ConfigChange>,
    /// Keys that have changed in the file without effect, because the cluster has stored a value for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overridden: Vec<String>,
}

/// Where the value of a setting comes from, in the order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "SettingSource")]
pub enum Source {
    /// It is stored in the cluster.
    Stored,
    /// The file of another member, whose value deletes less.
    Member,
    /// An environment variable of the node.
    Environment,
    /// The file of the node.
    File,
    /// Nothing sets it.
    Default,
}

/// A setting as one node applies it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingStatus {
    /// The dotted key.
    pub key: String,
    /// The value, as TOML.
    pub value: String,
    /// Where the value comes from.
    pub source: Source,
    /// Whether the cluster can store it.
    pub is_cluster_setting: bool,
    /// The values in the members' files, by member, if they differ from each other or from the stored value.
    pub differing_files: BTreeMap<String, String>,
}

/// The settings of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingList {
    /// The name of the node.
    pub node: String,
    /// Its settings. Only operators see those that the cluster cannot store.
    pub settings: Vec<SettingStatus>,
    /// The stored keys that the node does not know, or whose value it refuses.
    pub ignored: Vec<String>,
}

/// Changes of the cluster's settings, which apply together.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingChanges {
    /// The values to store by key, each as JSON text or as on the command line.
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    /// The keys whose stored value is removed.
    #[serde(default)]
    pub unset: Vec<String>,
}

impl SettingChanges {
    /// The keys, for a message.
    pub fn keys(&self) -> String {
        self.set
            .keys()
            .chain(&self.unset)
            .map(|key| format!("{key:.64}"))
            .take(64)
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// What a change of the cluster's settings does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsPlan {
    /// The keys whose stored value changes, with the values in effect before and after.
    pub changes: Vec<ConfigChange>,
    /// What will be deleted as a result, in sentences.
    pub deletions: Vec<String>,
}
