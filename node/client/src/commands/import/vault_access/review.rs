//! Explains for each rule what permits cannot express.

use super::decision::Access;
use super::document::{Extent, Permits};
use super::inventory::{Inventory, Mount};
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

/// The endpoints of a database or AWS engine that return credentials.
const CREDENTIAL_ENDPOINTS: [&str; 3] = ["creds/", "sts/", "static-creds/"];
const TEMPLATE: &str = "a template is left out unless a role determines its value, and so is any access \
                        that it could restrict; grant that access to each role";
const DENY: &str = "Conclave has no deny rules; the denied paths are left out of the permits of the \
                    roles that have this policy, and a later grant can expose them";

/// `granted` are the permits of the rule's policy.
pub(super) fn differences(
    rule: &Rule,
    granted: &Permits,
    mounts: &[&Mount],
    inventory: &Inventory,
) -> Vec<String> {
    let touches = |directory: &str| rule.pattern.touches(Scope::Below(directory));
    let is_inside = |name: &str| {
        let directory = format!("{name}/");
        touches(&directory) || rule.pattern.body.starts_with(&directory)
    };
    if let Some(found) = lease_differences(rule).filter(|_| !is_built_in(rule) || rule.has("deny"))
    {
        return found;
    }
    let (mut found, mut is_covered) = (Vec::new(), is_built_in(rule));
    for (path, kind) in inventory.engines.iter().filter(|(path, _)| is_inside(path)) {
        if inventory.issuing.contains_key(path) {
            found.extend(credential_differences(rule, path));
            is_covered = true;
        } else if kind == "pki" {
            found.push(format!(
                "access to the pki engine {path} is left out; declare a CA and permit its profiles \
                 (see certificates/vault.md)"
            ));
        }
    }
    if mounts.iter().any(|mount| is_inside(&mount.name) || rule.pattern.body == mount.name) {
        found.extend(key_value_differences(rule, granted, mounts));
    } else if found.is_empty() && !is_covered {
        found.push("left out, because it is outside the imported mounts".to_owned());
    }
    found
}

/// A mount or role that is left out has its own item in the report.
fn credential_differences(rule: &Rule, mount: &str) -> Vec<String> {
    let pattern = &rule.pattern;
    if let Some(text) = inexpressible(rule) {
        return vec![text];
    }
    let mut found = Vec::from_iter(unenforced_conditions(rule));
    let inside = pattern.body.strip_prefix(mount).and_then(|rest| rest.strip_prefix('/'));
    if !inside.is_some_and(|rest| CREDENTIAL_ENDPOINTS.iter().any(|one| rest.starts_with(one))) {
        found.push(format!("of the engine {mount}, only access to credentials is imported"));
    } else if pattern.is_prefix || pattern.has_plus() {
        found.push("the wildcard is expanded over the roles that exist today".to_owned());
    }
    found
}

/// Every role can manage its own leases. Only with `sudo` does Vault list them or revoke them by prefix.
fn lease_differences(rule: &Rule) -> Option<Vec<String>> {
    let is_below = |endpoint: &str| {
        let rest = rule.pattern.body.strip_prefix(endpoint);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    if !["sys/leases", "sys/renew", "sys/revoke", "sys/revoke-prefix"].into_iter().any(is_below) {
        return None;
    }
    let needs_no_sudo = ["sys/leases/renew", "sys/leases/revoke", "sys/renew", "sys/revoke"]
        .into_iter()
        .any(is_below);
    let text = if rule.has("deny") || !rule.conditions.is_empty() {
        "the restriction is not enforced, because every role can manage its own leases"
    } else if rule.has("sudo") && !needs_no_sudo {
        "listing and revoking the leases of other roles is left out; permit update on their dynamic \
         variables"
    } else {
        return Some(Vec::new());
    };
    Some(vec![text.to_owned()])
}

fn inexpressible(rule: &Rule) -> Option<String> {
    let text =
        if rule.pattern.is_template { Some(TEMPLATE) } else { rule.has("deny").then_some(DENY) };
    text.map(str::to_owned)
}

fn unenforced_conditions(rule: &Rule) -> Option<String> {
    (!rule.conditions.is_empty()).then(|| {
        format!(
            "{} cannot be enforced, so the access that it restricts is left out",
            rule.conditions.join(", ")
        )
    })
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
    if let Some(text) = inexpressible(rule) {
        return vec![text];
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
    found.extend(unenforced_conditions(rule));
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
                 this policy does: {} (see migrate/vault-policies-reference.md)",
                lost.join(", ")
            ));
        }
    }
    found
}
