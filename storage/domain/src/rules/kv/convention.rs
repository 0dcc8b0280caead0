//! The groups `readers` and `writers` of a policy in a mount receive permits on each key that is added to that policy.
//! Folder permits replace this convention, which remains for existing installations.

use super::paths::{keys, mount, prefixes};
use crate::access::folder::nearest_policy;
use crate::access::rbac::{Subject, holds, is_allowed};
use crate::model::event::Event;
use crate::model::kv::KvPath;
use crate::model::records::PermissionKey;
use crate::state::State;
use crate::types::id::{AccountName, Id, ResourceId, ResourceKind, RoleId};

const WRITERS: &str = "writers";
const GROUPS: [(&str, &[&str]); 2] =
    [("readers", &["read", "execute"]), (WRITERS, &["read", "execute", "update"])];
/// Warnings are also sent as headers.
const WARNINGS_MAX: usize = 8;
const WORD_CHARS_MAX: usize = 256;

/// For the identifier of a group with one of the two names: the path of its policy, and the privileges it receives.
pub fn parse(group: &str) -> Option<(&str, &'static [&'static str])> {
    let (policy, name) = group.rsplit_once('/')?;
    GROUPS.iter().find(|(known, _)| *known == name).map(|(_, privileges)| (policy, *privileges))
}

fn group(state: &State, account: &AccountName, policy: &str, name: &str) -> Option<RoleId> {
    let group = Id::new(account.clone(), ResourceKind::Group, &format!("{policy}/{name}")).ok()?;
    state.role(&group).is_some().then_some(group)
}

/// The existing groups of a policy, each with the privileges that it receives.
fn groups_of(
    state: &State,
    account: &AccountName,
    policy: &str,
) -> impl Iterator<Item = (RoleId, &'static [&'static str])> {
    GROUPS.into_iter().filter_map(move |(name, privileges)| {
        Some((group(state, account, policy, name)?, privileges))
    })
}

/// The groups at or above a path within its mount, nearest first.
pub fn groups_above(state: &State, account: &AccountName, path: &str) -> Vec<RoleId> {
    let Some(mount) = mount(state, account, path) else { return Vec::new() };
    let policies = prefixes(path).rev().take_while(|policy| policy.len() >= mount.name.len());
    policies.flat_map(|policy| groups_of(state, account, policy)).map(|(group, _)| group).collect()
}

pub(super) fn is_writer(state: &State, subject: Subject<'_>, policy: &ResourceId) -> bool {
    group(state, policy.account(), policy.identifier(), WRITERS)
        .is_some_and(|group| holds(state, subject, &group))
}

pub(super) fn is_member(state: &State, subject: Subject<'_>, policy: &ResourceId) -> bool {
    groups_of(state, policy.account(), policy.identifier())
        .any(|(group, _)| holds(state, subject, &group))
}

/// The permits on a variable that is added to a policy.
pub(super) fn permits(state: &State, policy: &ResourceId, variable: &ResourceId) -> Vec<Event> {
    let mut events = Vec::new();
    for (role, privileges) in groups_of(state, policy.account(), policy.identifier()) {
        events.extend(privileges.iter().map(|&privilege| Event::PermissionAdded {
            key: PermissionKey {
                resource: variable.clone(),
                role: role.clone(),
                privilege: privilege.to_owned(),
            },
            policy: None,
        }));
    }
    events
}

/// The groups that could read only some keys of a path after a write that adds one and removes these.
pub fn partial_readers(state: &State, path: &KvPath, removed: &[ResourceId]) -> Vec<RoleId> {
    let mut groups = groups_above(state, path.account(), path.as_str());
    if groups.is_empty() {
        return groups;
    }
    let folder = path.folder();
    let policy = nearest_policy(state, &folder);
    let receivers = groups_of(state, path.account(), policy.identifier()).map(|(role, _)| role);
    let receivers: Vec<RoleId> = receivers.chain([policy.clone()]).collect();
    groups.retain(|group| {
        let reads_new_key = is_allowed(state, group, "execute", &folder)
            || receivers.iter().any(|role| holds(state, group, role));
        keys(state, path).any(|(_, id, ..)| {
            is_allowed(state, group, "execute", id) != reads_new_key && !removed.contains(id)
        })
    });
    groups
}

/// The warnings for a write that adds a variable to a path and removes these keys.
pub fn write_warnings(state: &State, path: &KvPath, removed: &[ResourceId]) -> Vec<String> {
    let groups = partial_readers(state, path, removed);
    groups.iter().take(WARNINGS_MAX).filter_map(|group| warning(path, group)).collect()
}

/// The warning about one of the [`partial_readers`] of a path.
pub fn warning(path: &KvPath, group: &RoleId) -> Option<String> {
    let command = grant_command(group.identifier())?;
    Some(format!(
        "The existing and new keys of {} have different readers, because the group {} receives \
         permits only when a key is added to its own policy. To give the group access to all \
         secrets below that policy, run `{command}`.",
        word(path.as_str()),
        word(group.identifier()),
    ))
}

/// The command that replaces the convention for the group with this identifier.
pub fn grant_command(group: &str) -> Option<String> {
    let (policy, privileges) = parse(group)?;
    let (role, folder) = (word(&format!("group:{group}")), word(&format!("{policy}/")));
    let option = if privileges.contains(&"update") { " --write" } else { "" };
    Some(format!("conclave grant {role} {folder}{option}"))
}

/// A name that is safe in a shell, a terminal and a header.
pub fn word(name: &str) -> String {
    let is_safe = |c: char| c == ' ' || c.is_ascii_graphic() && !"\"'\\`".contains(c);
    let shown = name.chars().take(WORD_CHARS_MAX).map(|c| if is_safe(c) { c } else { '?' });
    let shown: String = shown.collect();
    if shown.chars().all(|c| c.is_ascii_alphanumeric() || "/_.:@-".contains(c)) {
        shown
    } else {
        format!("'{shown}'")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggested_command_is_safe_to_paste() {
        for (group, arguments) in [
            ("secret/readers", "group:secret/readers secret/"),
            ("a/b/writers", "group:a/b/writers a/b/ --write"),
            ("a $(b)'\n/readers", "'group:a $(b)??/readers' 'a $(b)??/'"),
        ] {
            assert_eq!(grant_command(group), Some(format!("conclave grant {arguments}")));
        }
        assert_eq!(grant_command("secret/others"), None);
    }
}
