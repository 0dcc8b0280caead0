//! Makes the imported policy a key-value (KV) mount, and determines who has access to its keys.

use std::collections::BTreeSet;

use conclave_domain::rules::kv::{RESERVED_MOUNTS, VAULT_DELETION, convention};
use conclave_domain::state::{KV_ANNOTATION, KV_DELETION_ANNOTATION};
use serde_json::json;

use super::contents::{Contents, LocalId, Record, directories};
use super::kv_copies::is_copied;
use super::kv_model::KvMount;
use super::{kv_limits, kv_plain};

/// Adds the mount's annotations, and removes what it cannot store. `None` if the source has no mount, or if the
/// target cannot have it; then all values are copied as plain variables.
pub(super) fn declare_mount(source: &mut Contents, target: &Contents) -> Option<KvMount> {
    let mut mount = source.mount.take()?;
    let version = version_of(&mount);
    let is_taken = |name: &&str| {
        let found = annotation(target, name, KV_ANNOTATION);
        RESERVED_MOUNTS.contains(name)
            || found.is_some_and(|found| *name != mount.name || found != version)
    };
    let taken = directories(&mount.name).chain([mount.name.as_str()]).find(is_taken);
    if let Some(name) = taken {
        source.not_copied.push(format!(
            "mount {}: the path {name} is reserved or belongs to a different mount, so the \
             secrets are imported as plain variables",
            mount.name
        ));
        kv_limits::apply(&mut mount, &mut source.not_copied);
        kv_plain::add_variables(source, &mount);
        return None;
    }
    // The clients of an existing mount may rely on its way of deleting.
    mount.has_vault_deletion = annotation(target, &mount.name, KV_DELETION_ANNOTATION)
        .map_or(!exists(&mount, target), |found| found == VAULT_DELETION);
    kv_limits::apply(&mut mount, &mut source.not_copied);
    let annotations =
        &mut source.records.get_mut(&LocalId::new("policy", &mount.name))?.annotations;
    annotations.insert(KV_ANNOTATION.into(), version.into());
    if mount.has_vault_deletion {
        annotations.insert(KV_DELETION_ANNOTATION.into(), VAULT_DELETION.into());
    }
    Some(mount)
}

pub(super) fn exists(mount: &KvMount, target: &Contents) -> bool {
    annotation(target, &mount.name, KV_ANNOTATION).is_some()
}

fn annotation<'a>(target: &'a Contents, policy: &str, name: &str) -> Option<&'a str> {
    target.records.get(&LocalId::new("policy", policy))?.annotations.get(name).map(String::as_str)
}

fn version_of(mount: &KvMount) -> &'static str {
    if mount.is_versioned { "2" } else { "1" }
}

/// The statement without which a replacement of the root policy removes the mount; `None` if another policy declares it.
pub(super) fn root_statement(mount: &KvMount, target: &Contents) -> Option<String> {
    let existing = target.records.get(&LocalId::new("policy", &mount.name));
    let (id, version) = (json!(mount.name), json!(version_of(mount)));
    let annotations =
        format!("{KV_ANNOTATION}: {version}, {KV_DELETION_ANNOTATION}: {VAULT_DELETION}");
    existing
        .is_none_or(|record| record.policy == LocalId::root())
        .then(|| format!("- !policy {{id: {id}, annotations: {{{annotations}}}}}"))
}

pub(super) fn deletion_warning(mount: &KvMount) -> Option<String> {
    (!mount.has_vault_deletion).then(|| {
        format!(
            "the mount {} does not delete secrets as Vault does, so deleted values remain readable; \
             add the annotation `{KV_DELETION_ANNOTATION}: {VAULT_DELETION}` to its policy with \
             `conclave policy update`, and run the import again",
            mount.name
        )
    })
}

/// The commands that give the mount's `readers` and `writers` groups access to all of its keys.
pub(super) fn missing_grants(mount: &KvMount, target: &Contents) -> Vec<String> {
    let has_folder = |group: &LocalId| {
        target.relations.keys().any(|relation| {
            let [given, receiver] = relation.ids();
            given.is_folder() && receiver == group
        })
    };
    let prefix = format!("{}/", mount.name);
    let groups = target.records.keys().filter(|id| id.kind == "group");
    groups
        .filter(|group| group.identifier.starts_with(&prefix))
        .filter_map(|group| {
            convention::grant_command(&group.identifier).filter(|_| !has_folder(group))
        })
        .collect()
}

/// The variables that had a value before the policy became a mount, but are not in the source.
pub(super) fn only_in_target(mount: &KvMount, source: &Contents, target: &Contents) -> Vec<String> {
    let prefix = format!("{}/", mount.name);
    let extra = target.records.iter().filter(|(id, record)| {
        id.identifier.starts_with(&prefix)
            && !record.version_numbers.is_empty()
            && !source.records.contains_key(id)
    });
    extra.map(|(id, _)| id.to_string()).collect()
}

/// Adds the records of the variables that the writes use, for the comparison. Returns a warning for each role that
/// receives access to new variables, other than the mount itself.
pub(super) fn add_key_records(
    source: &mut Contents,
    mount: &KvMount,
    target: &Contents,
) -> BTreeSet<String> {
    let (own, mut warnings) = (LocalId::new("policy", &mount.name), BTreeSet::new());
    for secret in mount.secrets.iter().filter(|secret| is_copied(mount, secret)) {
        let keys: BTreeSet<_> = secret.readable().flat_map(|(_, fields)| fields.keys()).collect();
        for key in keys {
            let id = LocalId::new("variable", &format!("{}/{}/{key}", mount.name, secret.path));
            let enclosing: Vec<LocalId> = directories(&id.identifier)
                .take_while(|path| path.len() >= mount.name.len())
                .map(|path| LocalId::new("policy", path))
                .filter(|policy| *policy == own || target.records.contains_key(policy))
                .collect();
            let nearest = enclosing.first().unwrap_or(&own);
            let existing = target.records.get(&id).map(|record| &record.owner);
            if existing.is_none() {
                warnings.extend(access_warnings(nearest, &own, target));
            }
            let owner = existing.filter(|owner| enclosing.contains(owner)).unwrap_or(nearest);
            source.records.insert(id, Record::new(owner.clone(), own.clone()));
        }
    }
    warnings
}

/// About the roles that receive access to a key that is added to `policy`.
fn access_warnings(policy: &LocalId, mount: &LocalId, target: &Contents) -> Vec<String> {
    let mut warnings = Vec::new();
    if policy != mount {
        warnings.push(format!("{policy} becomes the owner of the new keys below its path"));
    }
    for name in ["readers", "writers"] {
        let group = LocalId::new("group", &format!("{}/{name}", policy.identifier));
        if target.records.contains_key(&group)
            && let Some((_, privileges)) = convention::parse(&group.identifier)
        {
            warnings.push(format!(
                "{group} receives the privileges {} on the new keys of {policy}; to prevent this, \
                 rename the group before the import",
                privileges.join(", ")
            ));
        }
    }
    warnings
}
