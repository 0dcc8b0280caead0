//! Explains for each rule what permits cannot express.

use std::collections::BTreeMap;

use super::decision::Access;
use super::document::Permits;
use super::inventory::Mount;
use super::pattern::Scope;
use super::permits;
use super::rules::{Limit, Rule};

/// The endpoints of a version 2 mount for which Conclave uses the privileges on the data.
const DERIVED_ENDPOINTS: [&str; 5] = ["metadata", "subkeys", "delete", "undelete", "destroy"];

/// `granted` are the permits of the rule's policy.
pub(super) fn differences(
    rule: &Rule,
    granted: &Permits,
    mounts: &[&Mount],
    engines: &BTreeMap<String, String>,
) -> Vec<String> {
    if mounts.iter().any(|mount| is_implied(rule, mount, granted)) {
        return Vec::new();
    }
    let touches = |directory: &str| rule.pattern.touches(Scope::Below(directory));
    let is_inside = |name: &str| {
        let directory = format!("{name}/");
        touches(&directory) || rule.pattern.body.starts_with(&directory)
    };
    let mut found = Vec::new();
    for (path, kind) in engines.iter().filter(|(path, _)| is_inside(path)) {
        let remedy = match kind.as_str() {
            "database" => "declare dynamic secrets and permit them (see dynamic-secrets.md)",
            "pki" => "declare a CA and permit its profiles (see issuing/vault.md)",
            _ => continue,
        };
        found.push(format!("access to the {kind} engine {path} is left out; {remedy}"));
    }
    if mounts.iter().any(|mount| touches(&mount.data_prefix())) {
        found.extend(data_differences(rule, mounts));
    } else if mounts.iter().any(|mount| is_inside(&mount.name)) {
        found.push(if rule.has("deny") {
            "this deny is not enforced: a role that can read the data can list it and read its \
             metadata, and a role that can update the data can delete and destroy it"
                .to_owned()
        } else {
            "left out, because it matches no secret data; listing, metadata and deletion follow \
             the access to the data"
                .to_owned()
        });
    } else if found.is_empty() && !is_built_in(rule) {
        found.push("left out, because it is outside the imported KV mounts".to_owned());
    }
    found
}

/// Whether the rule only allows listing, metadata or deletion where the permits on the data allow it too.
fn is_implied(rule: &Rule, mount: &Mount, granted: &Permits) -> bool {
    let Some(inside) = rule.pattern.body.strip_prefix(format!("{}/", mount.name).as_str()) else {
        return false;
    };
    let (endpoint, rest) = inside.split_once('/').unwrap_or((inside, ""));
    let path = if mount.is_versioned && DERIVED_ENDPOINTS.contains(&endpoint) {
        rest
    } else if !mount.is_versioned && rule.capabilities.iter().all(|one| one == "list") {
        inside
    } else {
        return false;
    };
    let directory =
        format!("{}/{path}{}", mount.name, if rule.pattern.is_prefix { "" } else { "/" });
    rule.limit == Limit::Nothing
        && !rule.capabilities.is_empty()
        && rule.capabilities.iter().all(|capability| {
            let access = match capability.as_str() {
                "read" | "list" => Access::Read,
                "update" | "patch" | "delete" => Access::Update,
                "create" => Access::Create,
                _ => return false,
            };
            permits::covers(granted, &directory, access)
        })
}

fn is_built_in(rule: &Rule) -> bool {
    let own = ["sys/", "auth/token/", "identity/", "cubbyhole/", "agent-registry/", "policy/"];
    matches!(rule.policy.as_str(), "default" | "default-ceiling")
        && own.iter().any(|start| rule.pattern.body.starts_with(start))
}

fn data_differences(rule: &Rule, mounts: &[&Mount]) -> Vec<String> {
    let pattern = &rule.pattern;
    if pattern.is_template {
        let text = "templates are left out, and so is any access that this one could restrict; \
                    grant each role its own folder";
        return vec![text.to_owned()];
    }
    if rule.has("deny") {
        let text = "Conclave has no deny rules; the denied paths are left out of the permits of \
                    the roles that have this policy, and a later grant can expose them";
        return vec![text.to_owned()];
    }
    let mut found = Vec::new();
    let is_partial = pattern.is_prefix && !pattern.body.is_empty() && !pattern.body.ends_with('/');
    // `MOUNT/+/PATH` is a common way to name the data and the metadata at once.
    let without_endpoint = mounts
        .iter()
        .filter(|mount| mount.is_versioned)
        .find_map(|mount| pattern.body.strip_prefix(mount.name.as_str())?.strip_prefix("/+/"));
    if is_partial || without_endpoint.unwrap_or(&pattern.body).split('/').any(|part| part == "+") {
        found.push("the wildcard is expanded over the paths that exist today".to_owned());
    }
    if !rule.conditions.is_empty() {
        found.push(format!(
            "{} cannot be enforced, so the access that it restricts is left out",
            rule.conditions.join(", ")
        ));
    }
    let implied =
        [("list", "read"), ("create", "update"), ("patch", "update"), ("delete", "update")];
    for (capability, needed) in implied {
        if rule.has(capability) && !rule.has(needed) {
            found.push(format!("{capability} without {needed} is left out"));
        }
    }
    if rule.has("update") && !rule.has("create") {
        found.push("update without create does not allow adding keys to a secret".to_owned());
    }
    found
}
