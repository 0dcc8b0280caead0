//! What was read from Vault. It contains no secret values, except that the URL of a database can include a password.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::rules::Rule;

#[derive(Default)]
pub(super) struct Inventory {
    pub(super) mounts: Vec<Mount>,
    /// The types of the secrets engines other than KV, by path.
    pub(super) engines: BTreeMap<String, String>,
    /// The database and AWS engines by path, or why they are unknown.
    pub(super) issuing: BTreeMap<String, Result<IssuingMount, String>>,
    /// The rules of each policy, or why they are unknown.
    pub(super) policies: BTreeMap<String, Result<Vec<Rule>, String>>,
    pub(super) methods: Vec<Method>,
    pub(super) identities: Vec<Identity>,
}

/// A key-value (KV) mount.
#[derive(Default)]
pub(super) struct Mount {
    pub(super) name: String,
    pub(super) is_versioned: bool,
    /// The paths of its secrets.
    pub(super) secrets: BTreeSet<String>,
    /// The directories that could not be listed, each empty or with a final slash.
    pub(super) unlisted: Vec<String>,
}

impl Mount {
    /// What precedes the path of a secret in a request. A version 1 mount has no endpoints.
    pub(super) fn prefix(&self, endpoint: &str) -> String {
        if self.is_versioned {
            format!("{}/{endpoint}/", self.name)
        } else {
            format!("{}/", self.name)
        }
    }
}

/// The settings of a mount, including those that it inherits from the server. A TTL is 0 if it is unknown.
#[derive(Default)]
pub(super) struct Tuning {
    pub(super) default_ttl: u64,
    pub(super) max_ttl: u64,
    pub(super) token_type: String,
}

/// A database or AWS secrets engine.
#[derive(Default)]
pub(super) struct IssuingMount {
    pub(super) path: String,
    pub(super) is_aws: bool,
    pub(super) tuning: Tuning,
    /// The configuration of an AWS engine.
    pub(super) root: Value,
    pub(super) connections: BTreeMap<String, Value>,
    pub(super) roles: BTreeMap<String, Value>,
    pub(super) static_roles: BTreeMap<String, Value>,
}

/// An authentication method.
#[derive(Default)]
pub(super) struct Method {
    pub(super) path: String,
    pub(super) kind: String,
    pub(super) accessor: String,
    pub(super) tuning: Tuning,
    pub(super) config: Value,
    /// Roles, or LDAP group mappings. An AppRole includes its `role_id`.
    pub(super) roles: BTreeMap<String, Value>,
    /// LDAP user mappings.
    pub(super) users: BTreeMap<String, Value>,
}

/// An entity or group that has policies or is disabled.
pub(super) struct Identity {
    pub(super) label: String,
    /// Including those that it inherits.
    pub(super) policies: BTreeSet<String>,
    pub(super) is_disabled: bool,
    /// The accessor of a method, and the name in that method.
    pub(super) aliases: Vec<(String, String)>,
}

/// A string field; empty if it is missing.
pub(super) fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object[field].as_str().unwrap_or_default()
}

/// The strings of a list field.
pub(super) fn texts(object: &Value, field: &str) -> Vec<String> {
    let items = object[field].as_array().into_iter().flatten();
    items.filter_map(Value::as_str).map(str::to_owned).collect()
}

/// A number field; 0 if it is missing.
pub(super) fn number(object: &Value, field: &str) -> u64 {
    object[field].as_u64().unwrap_or_default()
}

/// The policies that an object names, in Vault's normal form.
pub(super) fn policy_names(object: &Value) -> BTreeSet<String> {
    let names = texts(object, "token_policies").into_iter().chain(texts(object, "policies"));
    names.map(|name| name.trim().to_lowercase()).collect()
}
