//! Keeps the histories and settings of KV paths and mounts in the trash, and selects those that an undo restores.
#![expect(clippy::wildcard_enum_match_arm, reason = "most rows do not concern paths")]

use std::collections::{BTreeMap, BTreeSet};

use crate::effect::{Row, RowKey};
use crate::feature_level::VAULT_MIGRATION;
use crate::id::ResourceId;
use crate::kv::variables;
use crate::kv_types::KvPath;
use crate::state::State;

/// A row of a path or mount that goes to the trash when it is deleted.
pub(super) fn path_row(state: &State, key: &RowKey) -> Option<Row> {
    if state.feature_level() < VAULT_MIGRATION {
        return None;
    }
    Some(match key {
        RowKey::KvHistory(path) => Row::KvHistory(path.clone(), state.kv_history(path)?.clone()),
        RowKey::KvLifecycle(path) => {
            Row::KvLifecycle(path.clone(), state.kv_lifecycle(path)?.clone())
        }
        RowKey::KvTrash(path) => Row::KvTrash(path.clone(), state.kv_trash(path)?.clone()),
        RowKey::KvConfig(mount) => Row::KvConfig(mount.clone(), state.kv_config(mount)?),
        _ => return None,
    })
}

/// What an undo does about a policy that encloses a path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Branch {
    /// The entry did not delete it.
    Unaffected,
    /// The entry deleted it, and the actor may give it back what it had.
    Restored,
    /// It is missing, belongs to somebody else, or is not governed by the actor.
    Withheld,
}

/// The rows of paths and mounts in the trash of one entry.
pub(super) struct TrashedPaths {
    rows: Vec<Row>,
    /// The variables of each path that have versions in the trash.
    variables: BTreeMap<KvPath, BTreeSet<ResourceId>>,
}

impl TrashedPaths {
    pub(super) fn take_from(trash: &mut Vec<Row>) -> Self {
        let is_of_path = |row: &mut Row| {
            matches!(
                row,
                Row::KvHistory(..) | Row::KvLifecycle(..) | Row::KvTrash(..) | Row::KvConfig(..)
            )
        };
        let rows: Vec<Row> = trash.extract_if(.., is_of_path).collect();
        let mut variables = BTreeMap::<KvPath, BTreeSet<ResourceId>>::new();
        for row in trash.iter().filter(|_| !rows.is_empty()) {
            if let Row::SecretVersion(id, ..) = row
                && let Some((path, _)) = KvPath::of(id)
            {
                variables.entry(path).or_default().insert(id.clone());
            }
        }
        Self { rows, variables }
    }

    /// The rows that leave the trash, each with whether it is restored. The others would describe the wrong values if
    /// a later undo restored them. `base` is the state before the values are restored, and `next` the one after.
    pub(super) fn select(
        &self,
        base: &State,
        next: &State,
        branch: impl Fn(&ResourceId) -> Branch,
    ) -> Vec<(Row, bool)> {
        let of_path = |path: &KvPath| {
            let folder = path.folder();
            let branches: Vec<Branch> =
                folder.policies_from_here().map(|policy| branch(&policy)).collect();
            let is_governed = !branches.contains(&Branch::Withheld);
            let is_vacant = base.kv_history(path).is_none()
                && variables(base, path).all(|(_, id)| base.secret(id).is_none());
            let Some(trashed) = self.variables.get(path) else {
                return (is_governed && branches.contains(&Branch::Restored)).then_some(is_vacant);
            };
            let is_back = |id: &ResourceId| base.secret(id).is_none() && next.secret(id).is_some();
            let is_whole = trashed.iter().all(is_back);
            trashed.iter().any(is_back).then_some(is_governed && is_vacant && is_whole)
        };
        let selected = self.rows.iter().filter_map(|row| {
            let is_restored = match row {
                Row::KvHistory(path, _) | Row::KvLifecycle(path, _) | Row::KvTrash(path, _) => {
                    of_path(path)?
                }
                Row::KvConfig(mount, _) if branch(mount) == Branch::Restored => {
                    base.kv_config(mount).is_none()
                }
                _ => return None,
            };
            Some((row.clone(), is_restored))
        });
        selected.collect()
    }
}
