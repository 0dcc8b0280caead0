//! Builds the policy file: the mounts, a group for each ACL policy, and the groups of each role.

use std::collections::BTreeSet;

use conclave_domain::rules::kv::RESERVED_MOUNTS;

use super::document::{Document, Group, Permits, Role, is_valid_id};
use super::inventory::{Inventory, Mount};
use super::report::Report;
use super::rules::Rule;
use super::{permits, review, roles};

pub(super) fn translate(inventory: &Inventory) -> (Document, Report) {
    let (mut document, mut report) = (Document::default(), Report::default());
    let mounts = usable_mounts(inventory, &mut report);
    document.mounts = mounts.iter().map(|mount| (mount.name.clone(), mount.is_versioned)).collect();
    for (name, found) in inventory.policies.iter().filter(|(name, _)| *name != "root") {
        let subject = format!("policy {name}");
        let rules: Vec<&Rule> = match found {
            Ok(rules) => rules.iter().collect(),
            Err(reason) => {
                report.add(&subject, format!("left out, and its roles get no access: {reason}"));
                continue;
            }
        };
        let translation = permits::translate(&mounts, &rules, &[]);
        for rule in &rules {
            for message in
                review::differences(rule, &translation.permits, &mounts, &inventory.engines)
            {
                report.add(&subject, format!("path \"{}\": {message}", rule.path));
            }
        }
        for message in translation.differences {
            report.add(&subject, message);
        }
        if is_valid_id(&group_of(name)) {
            let group = Group { comment: format!("ACL {subject}"), permits: translation.permits };
            document.groups.insert(group_of(name), group);
        } else {
            report.add(&subject, "it has no group, because its name is not a valid ID");
        }
    }
    roles::translate(inventory, &mut document, &mut report);
    let mut roles = std::mem::take(&mut document.roles);
    for role in &mut roles {
        match memberships(role, inventory, &mounts, &mut document, &mut report) {
            Ok(groups) => role.member_of = groups,
            Err(policy) => report.add(
                &role.source,
                format!("it gets no access, because the policy {policy} could not be translated"),
            ),
        }
    }
    document.roles = roles;
    (document, report)
}

fn group_of(policy: &str) -> String {
    format!("vault/policies/{policy}")
}

fn usable_mounts<'a>(inventory: &'a Inventory, report: &mut Report) -> Vec<&'a Mount> {
    let mut usable = Vec::new();
    for mount in &inventory.mounts {
        let (name, subject) = (mount.name.as_str(), format!("mount {}", mount.name));
        let is_in = |inner: &str, outer: &str| inner.starts_with(&format!("{outer}/"));
        // In a mount below vault/, a generated group named `readers` would receive permits on new keys.
        let is_reserved = RESERVED_MOUNTS.iter().any(|one| name == *one || is_in(name, one))
            || name == "root"
            || is_in(name, "vault");
        let is_nested =
            inventory.mounts.iter().any(|one| is_in(name, &one.name) || is_in(&one.name, name));
        if is_reserved || is_nested || !is_valid_id(name) {
            let message = "left out, because its name is reserved, invalid or nested with another \
                           mount; move it in Vault, or write its permits yourself";
            report.add(&subject, message);
            continue;
        }
        for directory in &mount.unlisted {
            report.add(&subject, format!("{name}/{directory}: list permission denied"));
        }
        usable.push(mount);
    }
    usable
}

/// The groups of the role's policies if their union is what Vault allows, otherwise a new group. The error is the name
/// of a policy whose rules are unknown.
fn memberships(
    role: &Role,
    inventory: &Inventory,
    mounts: &[&Mount],
    document: &mut Document,
    report: &mut Report,
) -> Result<Vec<String>, String> {
    let rules = rules_of(&role.policies, inventory)?;
    let possible = rules_of(&(&role.possible_policies - &role.policies), inventory)?;
    let merged = permits::translate(mounts, &rules, &possible);
    let (ids, shared): (Vec<String>, Vec<&Permits>) = role
        .policies
        .iter()
        .map(|name| group_of(name))
        .filter_map(|id| document.groups.get(&id).map(|group| (id, &group.permits)))
        .unzip();
    if permits::includes(&shared, &merged.permits)
        && shared.iter().all(|one| permits::includes(&[&merged.permits], one))
    {
        return Ok(ids);
    }
    let id = format!("vault/{}", role.source);
    let names = role.policies.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let reason = "the groups of its policies would give different access than Vault's merged rules";
    report.add(&role.source, format!("it has its own group {id}, because {reason}"));
    for message in merged.differences {
        report.add(&role.source, message);
    }
    let comment = format!("The merged policies of {}: {names}", role.source);
    document.groups.insert(id.clone(), Group { comment, permits: merged.permits });
    Ok(vec![id])
}

/// As in Vault, a policy that does not exist has no effect.
fn rules_of<'a>(
    names: &BTreeSet<String>,
    inventory: &'a Inventory,
) -> Result<Vec<&'a Rule>, String> {
    let mut all = Vec::new();
    for name in names {
        match inventory.policies.get(name) {
            Some(Ok(rules)) if name != "root" => all.extend(rules),
            Some(_) => return Err(name.clone()),
            None => {}
        }
    }
    Ok(all)
}
