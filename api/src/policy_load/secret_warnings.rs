//! Warns about a load that deletes values, turns off a KV mount or its way of deleting, or gives the keys of one path different readers.

use std::collections::BTreeSet;

use conclave_domain::access::folder;
use conclave_domain::model::event::Event;
use conclave_domain::model::kv::KvPath;
use conclave_domain::model::records::SecretVersion;
use conclave_domain::preview::access_change::Preview;
use conclave_domain::rules::kv::{self, convention};
use conclave_domain::state::{KV_ANNOTATION, KV_DELETION_ANNOTATION, State};
use conclave_domain::types::budget::{Budget, Exhausted};
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};

/// Most groups or mounts that get a warning of each kind.
const GROUPS_MAX: usize = 20;

/// Only a load that changes the structure of a mount with secrets is applied to a copy of the state.
pub(super) fn secret_warnings(
    before: &State,
    changes: &[Event],
    budget: Budget<'_>,
) -> Result<Vec<String>, Exhausted> {
    let mut folders = BTreeSet::new();
    for change in changes {
        budget.check()?;
        folders.extend(restructured_folder(before, change));
    }
    let mut warnings = Vec::new();
    if folders.is_empty() {
        let removed = changes.iter().filter_map(|change| {
            let Event::ResourceRemoved { resource } = change else { return None };
            Some(resource)
        });
        warnings.extend(deleted_values(before, removed));
    } else {
        // A plan does not list the keys that would have passed to a mount which it also removes.
        let Preview { after, changed_resources, .. } = Preview::of(before, changes, budget)?;
        let removed = changed_resources.iter().filter(|id| after.secret(id).is_none());
        warnings.extend(deleted_values(before, removed));
        warnings.extend(folders.iter().filter_map(|folder| lost_mount(before, &after, folder)));
        warnings.extend(split_paths(before, &after, &folders, budget)?);
    }
    let deletions = changes.iter().filter_map(|change| lost_deletion(before, change));
    warnings.extend(deletions.take(GROUPS_MAX));
    let groups: BTreeSet<_> =
        changes.iter().filter_map(|change| group_with_copies(before, change)).collect();
    warnings.extend(groups.into_iter().take(GROUPS_MAX).map(|group| {
        format!(
            "{group} keeps the permits that it receives on each added key because of its name. To \
             end that access, remove its members or delete the group."
        )
    }));
    Ok(warnings)
}

/// The folder, if it has secrets, in which a change affects the mount or who receives permits on new keys.
#[expect(clippy::wildcard_enum_match_arm, reason = "other changes do not affect mounts")]
fn restructured_folder(state: &State, change: &Event) -> Option<ResourceId> {
    let is_policy = |id: &ResourceId| id.kind() == ResourceKind::Policy;
    let is_mounted = |id: &ResourceId| kv::mount(state, id.account(), id.identifier()).is_some();
    let has_groups = |id: &ResourceId| {
        !convention::groups_above(state, id.account(), id.identifier()).is_empty()
    };
    let (id, path) = match change {
        Event::AnnotationSet { resource, name, .. }
        | Event::AnnotationRemoved { resource, name }
            if name == KV_ANNOTATION && is_policy(resource) =>
        {
            (resource, resource.identifier())
        }
        Event::ResourceRemoved { resource } if is_policy(resource) && is_mounted(resource) => {
            (resource, resource.identifier())
        }
        Event::ResourceAdded { resource, .. } if is_policy(resource) && has_groups(resource) => {
            (resource, resource.identifier())
        }
        Event::ResourceAdded { resource, .. } if resource.kind() == ResourceKind::Group => {
            let (policy, _) = convention::parse(resource.identifier())?;
            (is_mounted(resource).then_some(resource)?, policy)
        }
        _ => return None,
    };
    let folder = folder::parse_plain(id.account(), path).ok()?;
    let has_secrets = state.variables_in(&folder).any(|(id, _)| state.secret(id).is_some());
    has_secrets.then_some(folder)
}

fn deleted_values<'a>(
    before: &State,
    removed: impl Iterator<Item = &'a ResourceId>,
) -> Option<String> {
    let has_values = |id: &&ResourceId| {
        id.kind() == ResourceKind::Variable
            && before
                .secret(id)
                .is_some_and(|secret| secret.versions.values().any(SecretVersion::is_stored))
    };
    let count = removed.filter(has_values).collect::<BTreeSet<_>>().len();
    (count > 0).then(|| format!("This load deletes {} with all stored values.", secrets(count)))
}

fn lost_mount(before: &State, after: &State, folder: &ResourceId) -> Option<String> {
    let (account, path) = (folder.account(), folder.identifier());
    if kv::mount(before, account, path)?.name != path || kv::mount(after, account, path).is_some() {
        return None;
    }
    let count = after.variables_in(folder).filter(|(id, _)| kv::has_value(after, id)).count();
    (count > 0).then(|| {
        format!(
            "This load turns off the key-value mount '{path}', so Vault clients can no longer read \
             its {}. To keep the mount, declare its policy with the annotation {KV_ANNOTATION}.",
            secrets(count)
        )
    })
}

fn lost_deletion(before: &State, change: &Event) -> Option<String> {
    let Event::AnnotationRemoved { resource, name } = change else { return None };
    (name == KV_DELETION_ANNOTATION && before.annotation(resource, KV_ANNOTATION).is_some()).then(|| {
        format!(
            "This load removes the annotation {KV_DELETION_ANNOTATION} from the key-value mount \
             '{}', so secrets that are deleted from now on remain readable by version, and deleted \
             versions cannot be undeleted. To prevent this, declare the annotation.",
            resource.identifier()
        )
    })
}

/// One warning for each group that the load leaves with only a part of some path.
fn split_paths(
    before: &State,
    after: &State,
    folders: &BTreeSet<ResourceId>,
    budget: Budget<'_>,
) -> Result<Vec<String>, Exhausted> {
    let mut paths = BTreeSet::new();
    for (id, _) in folders.iter().flat_map(|folder| after.variables_in(folder)) {
        budget.check()?;
        paths.extend(KvPath::of(id).map(|(path, _)| path));
    }
    let (mut warned, mut warnings) = (BTreeSet::new(), Vec::new());
    for path in &paths {
        budget.check()?;
        for group in convention::partial_readers(after, path, &[]) {
            if warned.len() < GROUPS_MAX
                && !warned.contains(&group)
                && !convention::partial_readers(before, path, &[]).contains(&group)
            {
                warnings.extend(convention::warning(path, &group));
                warned.insert(group);
            }
        }
    }
    Ok(warnings)
}

/// The group that loses a folder permit by this change, but still receives the privilege on single keys.
fn group_with_copies<'a>(state: &State, change: &'a Event) -> Option<&'a RoleId> {
    let Event::PermissionRemoved { key } = change else { return None };
    let (policy, privileges) = convention::parse(key.role.identifier())?;
    let has_copies = key.resource.kind() == ResourceKind::Folder
        && key.role.kind() == ResourceKind::Group
        && privileges.contains(&key.privilege.as_str())
        && kv::mount(state, key.role.account(), policy).is_some();
    has_copies.then_some(&key.role)
}

fn secrets(count: usize) -> String {
    format!("{count} {}", if count == 1 { "secret" } else { "secrets" })
}
