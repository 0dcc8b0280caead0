//! Folders: paths on which a permit applies to every variable below them.
//!
//! A folder is an ID without a record. It has no owner, needs no declaration and can be empty. Its permits are ordinary
//! permission rows, which [`crate::access::rbac`] finds by looking up the ancestors of a variable. Nothing is copied.
//!
//! The ID can have a [`Scope`]. A privilege on a plain folder is the privilege on its own keys, present and future, so
//! `PATH/.` gives it too. An operation on everything below a folder needs [`crate::access::rbac::is_allowed_throughout`].
//!
//! A scope is a suffix that limits a permit to the folder's keys or to its subfolders. Because access is computed from
//! ordinary rows, the journal, undo and previews need no rules for folders, and a grant costs the same for any number
//! of variables.

use std::cell::LazyCell;

use crate::access::rbac::root_policy;
use crate::model::records::PermissionKey;
use crate::state::{KV_ANNOTATION, State};
use crate::types::folder_scope::Scope;
use crate::types::id::{AccountName, IdError, ResourceId, ResourceKind};

/// The privileges that have a meaning on a folder.
pub const PRIVILEGES: [&str; 4] = ["read", "execute", "update", "create"];

/// Parses the path of a folder, which may have a scope, and then one trailing slash.
///
/// # Errors
/// [`IdError::Folder`] for an empty path, a leading slash, or an empty, `.` or `..` segment, and
/// [`IdError::Identifier`] if the path is too long or contains NUL.
pub fn parse(account: &AccountName, path: &str) -> Result<ResourceId, IdError> {
    let stripped = path.strip_suffix('/').unwrap_or(path);
    if !is_valid_path(Scope::split(stripped).0) {
        return Err(IdError::Folder(path.chars().take(200).collect()));
    }
    ResourceId::new(account.clone(), ResourceKind::Folder, stripped)
}

/// Parses the path of a folder to list, read or write.
///
/// # Errors
/// As [`parse`], and [`IdError::Folder`] for a scope.
pub fn parse_plain(account: &AccountName, path: &str) -> Result<ResourceId, IdError> {
    let folder = parse(account, path)?;
    if folder.scope() != Scope::Whole {
        return Err(IdError::Folder(path.chars().take(200).collect()));
    }
    Ok(folder)
}

pub(crate) fn is_valid_path(path: &str) -> bool {
    path.split('/').all(|segment| !matches!(segment, "" | "." | ".."))
}

/// The plain folders strictly above a variable or folder, nearest first; none for other kinds.
pub fn ancestors(id: &ResourceId) -> impl Iterator<Item = ResourceId> {
    // The ID of a variable can have segments that no folder has.
    let paths = id.paths_above().skip_while(|path| !is_valid_path(path));
    paths.map(|path| id.at_prefix(ResourceKind::Folder, path))
}

/// The other folders, plain or scoped, whose permits apply to a variable or folder, nearest first.
pub fn inherited_from(id: &ResourceId) -> impl Iterator<Item = ResourceId> {
    let folders = id.inherits_from().filter(|(path, _)| is_valid_path(path));
    folders.map(|(path, scope)| id.folder_at(path, scope))
}

/// Whether `id` is a variable in a folder, or a smaller folder that lies entirely in it, in the same account.
pub fn covers(folder: &ResourceId, id: &ResourceId) -> bool {
    let Some(rest) = id.path().strip_prefix(folder.path()) else { return false };
    let is_inside = match (rest.strip_prefix('/'), folder.scope()) {
        (None, scope) => rest.is_empty() && scope == Scope::Whole && id.scope() != Scope::Whole,
        (Some(_), Scope::Whole) => true,
        (Some(name), Scope::Keys) => id.kind() == ResourceKind::Variable && !name.contains('/'),
        (Some(name), Scope::Subfolders) => id.kind() == ResourceKind::Folder || name.contains('/'),
    };
    matches!(id.kind(), ResourceKind::Variable | ResourceKind::Folder)
        && id.account() == folder.account()
        && is_inside
}

/// Whether a load into `policy` may permit a folder: it is at or below the policy's path.
pub(crate) fn is_in_branch(folder: &ResourceId, policy: &ResourceId) -> bool {
    let rest = folder.path().strip_prefix(policy.identifier());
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
    let own = policy.folder_at(policy.identifier(), Scope::Whole);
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
    let own = policy.folder_at(policy.identifier(), Scope::Whole);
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
    use crate::model::kv::KvPath;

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
    fn scope_follows_a_proper_path_and_is_no_place_for_secrets() {
        let account = AccountName::new("demo").unwrap();
        for (path, scope) in
            [("a/.", Scope::Keys), ("a/./", Scope::Keys), ("a/./*", Scope::Subfolders)]
        {
            let folder = parse(&account, path).unwrap();
            assert_eq!((folder.path(), folder.scope()), ("a", scope));
            assert_eq!(parse_plain(&account, path), Err(IdError::Folder(path.to_owned())));
            assert!(is_in_branch(&folder, &id("policy:a")));
            assert!(!is_in_branch(&folder, &id("policy:a/.")));
        }
        for path in ["/.", "./*", "/./*", "a/./.", "a/../.", "a/./*/b", "a/./*/.", "a//."] {
            assert_eq!(parse(&account, path), Err(IdError::Folder(path.to_owned())));
        }
    }

    #[test]
    fn path_with_a_dot_segment_is_a_subfolder() {
        for text in ["variable:a/./x", "variable:a/./*/x", "variable:a//x"] {
            let path = KvPath::of(&id(text)).unwrap().0;
            for id in [id(text), path.folder()] {
                let found: Vec<_> = inherited_from(&id).map(|one| one.to_text()).collect();
                assert_eq!(found, ["demo:folder:a/./*", "demo:folder:a"], "{id}");
            }
        }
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
