//! The results of the `conclave config` commands.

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
