//! Explains for each rule what permits cannot express.

use std::collections::BTreeMap;

use super::decision::{Access, MANAGING_ENDPOINTS};
use super::document::{Permits, Target};
use super::inventory::Mount;
use super::pattern::Scope;
use super::permits;
use super::rules::{Limit, Rule};

/// The endpoints of a version 2 mount for which Conclave uses the privileges on the data.
const DERIVED_ENDPOINTS: [&str; 5] = ["metadata", "subkeys", "delete", "undelete", "destroy"];

const UPDATE_CONDITION: &str = "changing versions or metadata needs the update privilege, which is \
                                granted only where Vault allows every such change";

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
        if mounts.iter().any(|mount| loses_management(rule, mount, granted)) {
            found.push(format!(
                "only writing or deleting the current version is imported; {UPDATE_CONDITION}"
            ));
        }
    } else if mounts.iter().any(|mount| is_inside(&mount.name)) {
        found.push(if rule.has("deny") {
            "this deny is enforced only for changes: a role with access to the data can list it and \
             read its metadata"
                .to_owned()
        } else if ["create", "update", "patch", "delete"].into_iter().any(|one| rule.has(one)) {
            format!("changes are left out; {UPDATE_CONDITION}")
        } else {
            "left out, because it matches no secret data; listing and reading metadata follow \
             the access to the data"
                .to_owned()
        });
    } else if found.is_empty() && !is_built_in(rule) {
        found.push("left out, because it is outside the imported KV mounts".to_owned());
    }
    found
}

/// Whether a rule for the data also matches endpoints that only `update` opens, but results in less.
fn loses_management(rule: &Rule, mount: &Mount, granted: &Permits) -> bool {
    let origin = (rule.policy.clone(), rule.path.clone());
    mount.is_versioned
        && MANAGING_ENDPOINTS.iter().any(|(endpoint, capabilities)| {
            rule.pattern.touches(Scope::Below(&format!("{}/{endpoint}/", mount.name)))
                && capabilities.iter().any(|one| rule.has(one))
        })
        && granted.iter().any(|(target, permit)| {
            let (Target::Folder(id) | Target::Variable(id)) = target;
            let directory = format!("{id}/");
            directory.starts_with(&format!("{}/", mount.name))
                && permit.origins.contains(&origin)
                && !permit.access.contains(&Access::Update)
                && !permits::covers(granted, &directory, Access::Update)
        })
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
            let needed: &[Access] = match capability.as_str() {
                "read" | "list" => &[Access::Read],
                "create" | "update" | "patch" if endpoint == "metadata" => {
                    &[Access::Update, Access::Create]
                }
                "create" | "update" | "patch" | "delete" => &[Access::Update],
                _ => return false,
            };
            needed.iter().all(|access| permits::covers(granted, &directory, *access))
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
    let implied = [("list", "read"), ("create", "update"), ("patch", "update")];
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
