//! Builds the policy file: the mounts, a group for each ACL policy, and the groups of each role.

use std::collections::{BTreeMap, BTreeSet};

use conclave_domain::rules::kv::RESERVED_MOUNTS;

use super::document::{Document, Group, Permits, Role, is_valid_id};
use super::earlier::EarlierFile;
use super::inventory::{Inventory, Mount};
use super::permits::Resources;
use super::report::Report;
use super::rules::Rule;
use super::templates::Values;
use super::{disabled_hosts, drafts, engines, permits, review, roles, templates};

type Groups = BTreeMap<String, Group>;

/// The manual's name for the policy of the token that the import uses.
const IMPORT_POLICY: &str = "conclave-import";

pub(super) fn translate(inventory: &Inventory, earlier: &EarlierFile) -> (Document, Report) {
    let (mut document, mut report) = (Document::default(), Report::default());
    let mounts = usable_mounts(inventory, &mut report);
    document.mounts = mounts.iter().map(|mount| (mount.name.clone(), mount.is_versioned)).collect();
    engines::translate(inventory, &mut document, &mut report);
    document.credentials.extend(drafts::deleted_static_roles(earlier, inventory));
    roles::translate(inventory, &mut document, &mut report);
    let resources = Resources { mounts: &mounts, credentials: &document.credentials };
    let mut groups = policy_groups(inventory, resources, &document.roles, &mut report);
    for role in &mut document.roles {
        let own = join_groups(role, inventory, resources, &groups, &mut report);
        groups.extend(own);
    }
    document.groups = groups;
    disabled_hosts::apply(earlier, &mut document, &mut report);
    drafts::separate(earlier, &mut document, &mut report);
    report.commands.extend(document.roles.iter().filter_map(|role| role.command.clone()));
    (document, report)
}

fn policy_groups(
    inventory: &Inventory,
    resources: Resources<'_>,
    logins: &[Role],
    report: &mut Report,
) -> Groups {
    let mut groups = Groups::new();
    for (name, found) in inventory.policies.iter().filter(|(name, _)| *name != "root") {
        if name == IMPORT_POLICY && !logins.iter().any(|role| role.policies.contains(name)) {
            continue;
        }
        let subject = format!("policy {name}");
        let rules = match found {
            Ok(rules) => rules,
            Err(reason) => {
                report.add(&subject, format!("left out, and its roles get no access: {reason}"));
                continue;
            }
        };
        let translation = permits::translate(resources, rules, &[]);
        let mut review = |rules: &[Rule], translation: &permits::Translation| {
            for rule in rules {
                for message in
                    review::differences(rule, &translation.permits, resources.mounts, inventory)
                {
                    report.add(&subject, format!("path \"{}\": {message}", rule.path));
                }
            }
            for message in &translation.differences {
                report.add(&subject, message);
            }
        };
        // A policy with templates is as exact as it is for the roles that have it.
        let holders = logins.iter().filter(|role| role.policies.contains(name));
        let (resolving, others): (Vec<&Role>, Vec<&Role>) =
            holders.partition(|role| resolves_any(rules, &role.template_values));
        if resolving.is_empty() || !others.is_empty() {
            review(rules, &translation);
        }
        for role in resolving {
            let rules = substituted(rules, &role.template_values);
            review(&rules, &permits::translate(resources, &rules, &[]));
        }
        if is_valid_id(&group_of(name)) {
            let group = Group { comment: format!("ACL {subject}"), permits: translation.permits };
            groups.insert(group_of(name), group);
        } else {
            report.add(&subject, "it has no group, because its name is not a valid ID");
        }
    }
    groups
}

fn substituted(rules: &[Rule], values: &Values) -> Vec<Rule> {
    rules.iter().map(|rule| templates::substitute(rule, values)).collect()
}

fn resolves_any(rules: &[Rule], values: &Values) -> bool {
    let mut all = rules.iter().filter(|rule| rule.pattern.is_template);
    all.any(|rule| templates::substitute(rule, values).pattern != rule.pattern)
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

/// Makes the role a member of its policies' groups if their union is what Vault allows. Otherwise, it joins a new group,
/// which is returned with its ID.
fn join_groups(
    role: &mut Role,
    inventory: &Inventory,
    resources: Resources<'_>,
    groups: &Groups,
    report: &mut Report,
) -> Option<(String, Group)> {
    let possible = rules_of(&(&role.possible_policies - &role.policies), inventory);
    let (rules, possible) = match (rules_of(&role.policies, inventory), possible) {
        (Ok(rules), Ok(possible)) => (rules, possible),
        (Err(policy), _) | (_, Err(policy)) => {
            let message =
                format!("it gets no access, because the policy {policy} could not be translated");
            report.add(&role.source, message);
            return None;
        }
    };
    let values = &role.template_values;
    let merged = permits::translate(
        resources,
        &substituted(&rules, values),
        &substituted(&possible, values),
    );
    let (ids, shared): (Vec<String>, Vec<&Permits>) = role
        .policies
        .iter()
        .map(|name| group_of(name))
        .filter_map(|id| groups.get(&id).map(|group| (id, &group.permits)))
        .unzip();
    let keeps_all = shared.iter().all(|one| permits::includes(&[&merged.permits], one));
    let is_union = keeps_all && permits::includes(&shared, &merged.permits);
    let has_templates = resolves_any(&rules, values);
    if !is_union || has_templates {
        for message in merged.differences {
            report.add(&role.source, message);
        }
    }
    if is_union {
        role.member_of = ids;
        return None;
    }
    let id = format!("vault/{}", role.source);
    // A group that only adds the role's own paths is the exact translation of a template.
    if !(keeps_all && has_templates) {
        let reason =
            "the groups of its policies would give different access than Vault's merged rules";
        report.add(&role.source, format!("it has its own group {id}, because {reason}"));
    }
    let names = role.policies.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let comment = format!("The merged policies of {}: {names}", role.source);
    role.member_of = vec![id.clone()];
    Some((id, Group { comment, permits: merged.permits }))
}

/// As in Vault, a policy that does not exist has no effect. The error is the name of one whose rules are unknown.
fn rules_of(names: &BTreeSet<String>, inventory: &Inventory) -> Result<Vec<Rule>, String> {
    let mut all = Vec::new();
    for name in names {
        match inventory.policies.get(name) {
            Some(Ok(rules)) if name != "root" => all.extend_from_slice(rules),
            Some(_) => return Err(name.clone()),
            None => {}
        }
    }
    Ok(all)
}
