//! Explains for each rule what permits cannot express.

use std::collections::BTreeMap;

use super::decision::Access;
use super::document::{Extent, Permits};
use super::inventory::Mount;
use super::pattern::Scope;
use super::permits::{gives, named_path};
use super::rules::Rule;

/// The requests to a version 2 mount that have no privilege of their own: endpoint, capability and required access.
const SHARED: [(&str, &str, &[Access]); 10] = [
    ("subkeys", "read", &[Access::Read]),
    ("delete", "update", &[Access::Destroy]),
    ("undelete", "update", &[Access::Destroy]),
    ("destroy", "update", &[Access::Destroy]),
    ("metadata", "delete", &[Access::Manage]),
    ("metadata", "create", &[Access::Manage, Access::Create]),
    ("metadata", "update", &[Access::Manage, Access::Create]),
    ("metadata", "patch", &[Access::Update, Access::Create]),
    ("config", "read", &[Access::Metadata]),
    ("config", "update", &[Access::Manage, Access::Create]),
];

/// `granted` are the permits of the rule's policy.
pub(super) fn differences(
    rule: &Rule,
    granted: &Permits,
    mounts: &[&Mount],
    engines: &BTreeMap<String, String>,
) -> Vec<String> {
    let touches = |directory: &str| rule.pattern.touches(Scope::Below(directory));
    let is_inside = |name: &str| {
        let directory = format!("{name}/");
        touches(&directory) || rule.pattern.body.starts_with(&directory)
    };
    let mut found = Vec::new();
    for (path, kind) in engines.iter().filter(|(path, _)| is_inside(path)) {
        let remedy = match kind.as_str() {
            "database" => {
                "declare dynamic secrets and permit them (see credentials/dynamic-secrets.md)"
            }
            "pki" => "declare a CA and permit its profiles (see certificates/vault.md)",
            _ => continue,
        };
        found.push(format!("access to the {kind} engine {path} is left out; {remedy}"));
    }
    if mounts.iter().any(|mount| is_inside(&mount.name) || rule.pattern.body == mount.name) {
        found.extend(key_value_differences(rule, granted, mounts));
    } else if found.is_empty() && !is_built_in(rule) {
        found.push("left out, because it is outside the imported KV mounts".to_owned());
    }
    found
}

/// The [`SHARED`] requests that the rule allows and the permits do not.
fn lost_requests(rule: &Rule, mount: &Mount, granted: &Permits) -> Vec<String> {
    let mut lost = Vec::new();
    for (endpoint, capability, needed) in SHARED {
        let prefix = mount.prefix(endpoint);
        let (applies, id, extent) = if endpoint == "config" {
            let scope = Scope::Path(prefix.trim_end_matches('/'));
            (rule.pattern.touches(scope), mount.name.clone(), Extent::Whole)
        } else {
            let id = format!("{}/{}", mount.name, named_path(rule, &prefix));
            let extent = if rule.pattern.is_prefix { Extent::Below } else { Extent::Own };
            let applies = rule.pattern.touches(Scope::Below(&prefix));
            (applies, id.trim_end_matches('/').to_owned(), extent)
        };
        if applies
            && rule.has(capability)
            && !needed.iter().all(|access| gives(&[granted], &id, extent, *access))
        {
            lost.push(format!("{capability} on {endpoint}"));
        }
    }
    lost
}

fn is_built_in(rule: &Rule) -> bool {
    let own = ["sys/", "auth/token/", "identity/", "cubbyhole/", "agent-registry/", "policy/"];
    matches!(rule.policy.as_str(), "default" | "default-ceiling")
        && own.iter().any(|start| rule.pattern.body.starts_with(start))
}

fn key_value_differences(rule: &Rule, granted: &Permits, mounts: &[&Mount]) -> Vec<String> {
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
    if rule.has("scan") {
        found.push("scan is left out; list each directory instead".to_owned());
    }
    if mounts.iter().any(|mount| pattern.touches(Scope::Below(&mount.prefix("data")))) {
        let (creates, updates) = (rule.has("create"), rule.has("update"));
        if creates && !updates {
            found.push("create without update is left out".to_owned());
        }
        if !creates && (updates || rule.has("patch")) {
            found.push("without create and update, keys cannot be added to a secret".to_owned());
        }
        if rule.has("patch") && !rule.has("read") {
            found.push("without read, a patch cannot merge into an object".to_owned());
        }
    }
    for mount in mounts.iter().filter(|mount| mount.is_versioned) {
        let lost = lost_requests(rule, mount, granted);
        if !lost.is_empty() {
            found.push(format!(
                "not imported for all paths, because the privilege for it would allow more than \
                 this policy does: {} (see migrate/vault-policies.md)",
                lost.join(", ")
            ));
        }
    }
    found
}
