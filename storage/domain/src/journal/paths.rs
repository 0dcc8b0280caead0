//! Keeps the histories and settings of KV paths and mounts in the trash, and selects those that an undo restores.
#![expect(clippy::wildcard_enum_match_arm, reason = "most rows do not concern paths")]

use std::collections::{BTreeMap, BTreeSet};

use crate::model::declare::rows::Journaled;
use crate::model::effect::{Row, RowKey};
use crate::model::feature_level::VAULT_MIGRATION;
use crate::model::journal::Attachment;
use crate::model::kv::{KvPath, KvSettings};
use crate::model::records::Version;
use crate::rules::kv::{own_settings, variables};
use crate::state::State;
use crate::types::id::ResourceId;

/// A row of a path or mount that goes to the trash when it is deleted.
pub(super) fn path_row(state: &State, key: &RowKey) -> Option<Row> {
    let is_kept =
        key.journaled() == Journaled::WithPath && state.feature_level() >= VAULT_MIGRATION;
    is_kept.then(|| state.row(key))?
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

/// What a path or mount has besides its values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathPart {
    /// The versions of the path.
    Versions,
    /// Its custom metadata.
    Metadata,
    /// Its settings.
    Settings,
}

/// What an undo does about the paths that it cannot restore as they were.
#[derive(Debug, Default)]
pub struct PathChanges {
    /// The custom metadata that returns to paths which have none.
    pub metadata: BTreeMap<KvPath, BTreeMap<String, String>>,
    /// What is not restored, by the folder of the path or the policy of the mount.
    pub superseded: BTreeSet<(PathPart, ResourceId)>,
}

/// What happens to a row of a path or mount.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Restored,
    /// The path exists again, and takes the custom metadata if it has none.
    Merged,
    /// It would describe the wrong values if a later undo restored it.
    Discarded,
    /// It stays in the trash with the superseded values of its path.
    Kept,
}

impl PathChanges {
    /// Notes a row that is not restored. Settings are never merged, because `max_versions` would destroy newer values.
    pub(super) fn note(&mut self, base: &State, row: Row, fate: Fate) {
        match row {
            Row::KvHistory(path, history) => {
                if !history.versions.is_empty() {
                    self.superseded.insert((PathPart::Versions, path.folder()));
                }
                let Some(old) = history.custom_metadata.filter(|old| !old.is_empty()) else {
                    return;
                };
                let current = base.kv_history(&path).map(|one| one.custom_metadata.as_ref());
                if fate == Fate::Merged && current == Some(None) {
                    self.metadata.insert(path, old);
                } else if current.flatten() != Some(&old) {
                    self.superseded.insert((PathPart::Metadata, path.folder()));
                }
            }
            Row::KvLifecycle(path, old)
                if ![KvSettings::default(), own_settings(base, &path)].contains(&old.settings) =>
            {
                self.superseded.insert((PathPart::Settings, path.folder()));
            }
            Row::KvConfig(mount, old) if base.kv_config(&mount) != Some(old) => {
                self.superseded.insert((PathPart::Settings, mount));
            }
            _ => {}
        }
    }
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

    /// The rows that the undo concerns. `base` is the state before the values are restored, and `next` the one after.
    pub(super) fn select(
        &self,
        base: &State,
        next: &State,
        superseded: &BTreeSet<Attachment>,
        branch: impl Fn(&ResourceId) -> Branch,
    ) -> Vec<(Row, Fate)> {
        let is_superseded = |id: &ResourceId| {
            let [first, last] =
                [0, u32::MAX].map(|number| Attachment::Value(id.clone(), Version(number)));
            superseded.range(first..=last).next().is_some()
        };
        let of_path = |path: &KvPath| {
            let folder = path.folder();
            let branches: Vec<Branch> =
                folder.policies_from_here().map(|policy| branch(&policy)).collect();
            let is_governed = !branches.contains(&Branch::Withheld);
            let is_vacant = base.kv_history(path).is_none()
                && variables(base, path).all(|(_, id)| base.secret(id).is_none());
            let fate = if is_vacant { Fate::Restored } else { Fate::Merged };
            let Some(trashed) = self.variables.get(path) else {
                return (is_governed && branches.contains(&Branch::Restored)).then_some(fate);
            };
            let is_back = |id: &ResourceId| base.secret(id).is_none() && next.secret(id).is_some();
            if !trashed.iter().any(is_back) {
                return trashed.iter().any(is_superseded).then_some(Fate::Kept);
            }
            let is_possible = is_governed && (!is_vacant || trashed.iter().all(is_back));
            Some(if is_possible { fate } else { Fate::Discarded })
        };
        let selected = self.rows.iter().filter_map(|row| {
            let fate = match row {
                Row::KvHistory(path, _) | Row::KvLifecycle(path, _) | Row::KvTrash(path, _) => {
                    of_path(path)?
                }
                Row::KvConfig(mount, _) if branch(mount) == Branch::Restored => {
                    base.kv_config(mount).map_or(Fate::Restored, |_| Fate::Discarded)
                }
                _ => return None,
            };
            Some((row.clone(), fate))
        });
        selected.collect()
    }
}
