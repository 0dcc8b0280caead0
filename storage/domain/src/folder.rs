//! Folders: paths on which a permit applies to every variable below them.
//!
//! A folder is an ID without a record. It has no owner, needs no declaration and can be empty. Its permits are ordinary
//! permission rows, which [`crate::rbac`] finds by looking up the ancestors of a variable. Nothing is copied.

use std::cell::LazyCell;

use crate::id::{AccountName, IdError, ResourceId, ResourceKind};
use crate::rbac::root_policy;
use crate::records::PermissionKey;
use crate::state::{KV_ANNOTATION, State};

/// The privileges that have a meaning on a folder.
pub const PRIVILEGES: [&str; 4] = ["read", "execute", "update", "create"];

/// Parses the path of a folder, which may have one trailing slash.
///
/// # Errors
/// [`IdError::Folder`] for an empty path, a leading slash, or an empty, `.` or `..` segment, and
/// [`IdError::Identifier`] if the path is too long or contains NUL.
pub fn parse(account: &AccountName, path: &str) -> Result<ResourceId, IdError> {
    let stripped = path.strip_suffix('/').unwrap_or(path);
    if !is_valid_path(stripped) {
        return Err(IdError::Folder(path.chars().take(200).collect()));
    }
    ResourceId::new(account.clone(), ResourceKind::Folder, stripped)
}

pub(crate) fn is_valid_path(path: &str) -> bool {
    path.split('/').all(|segment| !matches!(segment, "" | "." | ".."))
}

/// The folders strictly above a variable or folder, nearest first; none for other kinds.
pub fn ancestors(id: &ResourceId) -> impl Iterator<Item = ResourceId> {
    // The ID of a variable can have segments that no folder has.
    let paths = id.paths_above().skip_while(|path| !is_valid_path(path));
    paths.map(|path| id.at_prefix(ResourceKind::Folder, path))
}

/// Whether `id` is a variable or folder strictly below a folder, in the same account.
pub fn covers(folder: &ResourceId, id: &ResourceId) -> bool {
    let rest = id.identifier().strip_prefix(folder.identifier());
    matches!(id.kind(), ResourceKind::Variable | ResourceKind::Folder)
        && id.account() == folder.account()
        && rest.is_some_and(|rest| rest.starts_with('/'))
}

/// Whether a load into `policy` may permit a folder: it is at or below the policy's path.
pub(crate) fn is_in_branch(folder: &ResourceId, policy: &ResourceId) -> bool {
    let rest = folder.identifier().strip_prefix(policy.identifier());
    policy.identifier() == "root"
        || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The existing policy at or nearest above the path of a folder, or else the root policy.
pub fn nearest_policy(state: &State, folder: &ResourceId) -> ResourceId {
    let nearest = folder.policies_from_here().find(|policy| state.resource(policy).is_some());
    nearest.unwrap_or_else(|| root_policy(folder.account()))
}

/// Whether the secrets on the path of a policy end with it. Inside a KV mount, they outlive it.
fn holds_its_secrets(state: &State, policy: &ResourceId) -> bool {
    let is_mount = |above: ResourceId| state.annotation(&above, KV_ANNOTATION).is_some();
    let own = policy.at_prefix(ResourceKind::Folder, policy.identifier());
    !own.policies_from_here().skip(1).any(is_mount)
}

/// The policies, existing or not, whose deletion can end the permits on a folder.
pub(crate) fn enclosing_policies(state: &State, folder: &ResourceId) -> Vec<ResourceId> {
    folder.policies_from_here().filter(|policy| holds_its_secrets(state, policy)).collect()
}

/// The permits on the path of a policy that are deleted with it, so that they do not apply to the secrets of the next
/// policy of that name. `is_deleted` identifies the variables that the same change deletes.
///
/// Those from the same branch as the policy always end, as the statements of its body do. Those from another branch
/// end unless their folder keeps a secret: otherwise a branch could drop them by deleting an empty policy.
pub fn permits_ending_with(
    state: &State,
    policy: &ResourceId,
    is_deleted: impl Fn(&ResourceId) -> bool,
) -> Vec<PermissionKey> {
    let record = (policy.kind() == ResourceKind::Policy).then(|| state.resource(policy)).flatten();
    let Some(record) = record.filter(|_| holds_its_secrets(state, policy)) else {
        return Vec::new();
    };
    let own = policy.at_prefix(ResourceKind::Folder, policy.identifier());
    let mut ending = Vec::new();
    for folder in std::iter::once(&own).chain(state.folders_in(&own)) {
        let is_emptied = LazyCell::new(|| state.variables_in(folder).all(|(id, _)| is_deleted(id)));
        let rows = state.permissions(folder).into_iter();
        let rows = rows.filter(|(_, row)| row.policy == record.policy || *is_emptied);
        ending.extend(rows.map(|(key, _)| key));
    }
    ending
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> ResourceId {
        format!("demo:{text}").parse().unwrap()
    }

    #[test]
    fn paths_lose_one_trailing_slash_and_have_only_proper_segments() {
        let account = AccountName::new("demo").unwrap();
        for path in ["shop/prod", "shop/prod/"] {
            assert_eq!(parse(&account, path), Ok(id("folder:shop/prod")));
        }
        for path in ["", "/", "/shop", "shop//", "a//b", ".", "a/./b", "..", "a/../b", "a/../"] {
            assert_eq!(parse(&account, path), Err(IdError::Folder(path.to_owned())));
        }
        assert_eq!(parse(&account, &"a".repeat(5000)), Err(IdError::Identifier));
    }

    #[test]
    fn ancestors_are_the_valid_folders_that_cover_an_id() {
        for (text, expected) in [
            ("variable:a/b/c", &["a/b", "a"][..]),
            ("folder:a/b", &["a"]),
            ("variable:a//b/c", &["a"]),
            ("variable:/a/b", &[]),
            ("variable:a", &[]),
            ("host:a/b", &[]),
        ] {
            let id = id(text);
            let found: Vec<_> = ancestors(&id).collect();
            assert!(found.iter().map(ResourceId::identifier).eq(expected.iter().copied()), "{id}");
            assert!(found.iter().all(|folder| covers(folder, &id)));
        }
        let folder = id("folder:shop/prod");
        for text in ["variable:shop/prod", "variable:shop/production/x", "host:shop/prod/x"] {
            assert!(!covers(&folder, &id(text)));
        }
        assert!(!covers(&folder, &"other:variable:shop/prod/x".parse().unwrap()));
    }
}
