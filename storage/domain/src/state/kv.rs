//! The queries of [`crate::rules::kv`].

use std::ops::Bound;
use std::sync::Arc;

use super::State;
use crate::model::kv::{KvHistory, KvLifecycle, KvPath, KvSettings, KvTrash};
use crate::types::id::{AccountName, ResourceId, ResourceKind};

impl State {
    /// The variables of an account whose identifier is `first` or greater, sorted.
    pub fn variables_from<'a>(
        &'a self,
        account: &AccountName,
        first: &str,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.ids_from(account, ResourceKind::Variable, first)
    }

    pub(crate) fn ids_from<'a>(
        &'a self,
        account: &AccountName,
        kind: ResourceKind,
        first: &str,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        let range = (Bound::Included(Arc::from(first)), Bound::Unbounded);
        let kinds = self.resources.get(account);
        let entries = kinds.map(|kinds| kinds[kind as usize].range::<Arc<str>>(range));
        entries.into_iter().flatten().map(|(_, handle)| &self.slots[*handle].id)
    }

    /// Whether a variable directly below a path has a rotator. The other variables are not read.
    pub(crate) fn has_rotated_key(&self, path: &KvPath) -> bool {
        let Ok(first) = path.variable("") else { return false };
        self.with_rotator
            .range(first.clone()..)
            .take_while(|id| id.account() == first.account() && id.kind() == first.kind())
            .map_while(|id| id.identifier().strip_prefix(first.identifier()))
            .any(|key| !key.contains('/'))
    }

    /// The policies of all accounts that have the annotation of a mount, sorted. It may be invalid or have no effect.
    pub fn kv_mount_policies(&self) -> impl Iterator<Item = &ResourceId> {
        self.kv_mounts.iter()
    }

    pub(crate) fn uses_kv(&self) -> bool {
        !self.kv_mounts.is_empty() || !self.plain.kv_histories.is_empty()
    }

    /// The stored history of a path; see also [`crate::rules::kv::history`].
    pub fn kv_history(&self, path: &KvPath) -> Option<&KvHistory> {
        self.plain.kv_histories.get(path)
    }

    /// The settings of a path and the states of its versions; `None` if all of them are the defaults.
    pub fn kv_lifecycle(&self, path: &KvPath) -> Option<&KvLifecycle> {
        self.plain.kv_lifecycles.get(path)
    }

    /// The values in the trash that versions of a path contain.
    pub fn kv_trash(&self, path: &KvPath) -> Option<&KvTrash> {
        self.plain.kv_trash.get(path)
    }

    /// The settings of a mount, by its policy.
    pub fn kv_config(&self, mount: &ResourceId) -> Option<KvSettings> {
        self.plain.kv_configs.get(mount).copied()
    }

    /// The paths at or below the identifier of `branch` that have a stored history.
    pub fn kv_paths_in(&self, branch: &ResourceId) -> impl Iterator<Item = &KvPath> {
        let path = |suffix: &str| {
            KvPath::new(branch.account(), &[branch.identifier(), suffix].concat()).ok()
        };
        let own = path("").and_then(|path| self.plain.kv_histories.get_key_value(&path));
        // `0` is the character after `/`.
        let below =
            path("/").zip(path("0")).map(|(first, end)| self.plain.kv_histories.range(first..end));
        own.into_iter().chain(below.into_iter().flatten()).map(|(path, _)| path)
    }
}
