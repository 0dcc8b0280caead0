//! The queries of [`crate::rules::kv`].

use std::ops::Bound;
use std::sync::Arc;

use super::kv_rows::KvRows;
use super::{KV_ANNOTATION, ROTATOR_ANNOTATION, State};
use crate::model::facet::Facet;
use crate::model::kv::{KvHistory, KvLifecycle, KvPath, KvSettings, KvTrash};
use crate::model::tables::rows::Table;
use crate::types::id::{AccountName, ResourceId, ResourceKind};

impl State {
    /// Whether a row of a path or mount has been written since [`Self::kv_rows`] returned these.
    pub const fn has_kv_changes_since(&self, rows: &KvRows) -> bool {
        self.kv_changes != rows.changes
    }

    /// Takes constant time.
    pub fn kv_rows(&self) -> KvRows {
        KvRows {
            changes: self.kv_changes,
            histories: self.plain.kv_histories.clone(),
            lifecycles: self.plain.kv_lifecycles.clone(),
            configs: self.plain.kv_configs.clone(),
        }
    }

    /// The variables of an account whose identifier is `first` or greater, sorted.
    pub fn variables_from<'a>(
        &'a self,
        account: &AccountName,
        first: &str,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.ids_from(account, ResourceKind::Variable, "", first)
    }

    /// The resources of one kind whose identifiers begin with a text, sorted.
    pub(crate) fn ids_with_prefix<'a>(
        &'a self,
        account: &AccountName,
        kind: ResourceKind,
        prefix: &str,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.ids_from(account, kind, prefix, "")
    }

    /// The same, from the one whose identifier continues with `first`.
    pub(crate) fn ids_from<'a>(
        &'a self,
        account: &AccountName,
        kind: ResourceKind,
        prefix: &str,
        first: &str,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.note_prefix(account, Some(kind), prefix);
        let (start, length) = (Arc::<str>::from([prefix, first].concat()), prefix.len());
        let range = (Bound::Included(Arc::clone(&start)), Bound::Unbounded);
        let kinds = self.resources.get(account);
        let entries = kinds.map(|kinds| kinds[kind as usize].range::<Arc<str>>(range));
        entries
            .into_iter()
            .flatten()
            .take_while(move |(id, _)| id.starts_with(&start[..length]))
            .map(|(_, handle)| &self.slots[*handle].id)
    }

    /// Whether a variable directly below a path has a rotator. The other variables are not read.
    pub(crate) fn has_rotated_key(&self, path: &KvPath) -> bool {
        self.note_annotations(ROTATOR_ANNOTATION);
        let Ok(first) = path.variable("") else { return false };
        self.with_rotator
            .range(first.clone()..)
            .take_while(|id| id.account() == first.account() && id.kind() == first.kind())
            .map_while(|id| id.identifier().strip_prefix(first.identifier()))
            .any(|key| !key.contains('/'))
    }

    /// The policies of all accounts that have the annotation of a mount, sorted. It may be invalid or have no effect.
    pub fn kv_mount_policies(&self) -> impl Iterator<Item = &ResourceId> {
        self.note_annotations(KV_ANNOTATION);
        self.kv_mounts.iter()
    }

    pub(crate) fn uses_kv(&self) -> bool {
        self.note(|reads| {
            if let Some(mount) = self.kv_mounts.first() {
                reads.add_facets(mount, Facet::Annotations.into());
            } else {
                reads.annotations.insert(KV_ANNOTATION);
                reads.tables.insert(Table::KvHistory as u8);
            }
        });
        !self.kv_mounts.is_empty() || !self.plain.kv_histories.is_empty()
    }

    /// The stored history of a path; see also [`crate::rules::kv::history`].
    pub fn kv_history(&self, path: &KvPath) -> Option<&KvHistory> {
        self.plain(Facet::Path, &path.0).kv_histories.get(path)
    }

    /// The settings of a path and the states of its versions; `None` if all of them are the defaults.
    pub fn kv_lifecycle(&self, path: &KvPath) -> Option<&KvLifecycle> {
        self.plain(Facet::Path, &path.0).kv_lifecycles.get(path)
    }

    /// The values in the trash that versions of a path contain.
    pub fn kv_trash(&self, path: &KvPath) -> Option<&KvTrash> {
        self.plain(Facet::Path, &path.0).kv_trash.get(path)
    }

    /// The settings of a mount, by its policy.
    pub fn kv_config(&self, mount: &ResourceId) -> Option<KvSettings> {
        self.plain(Facet::Settings, mount).kv_configs.get(mount).copied()
    }

    /// The paths at or below the identifier of `branch` that have a stored history.
    pub fn kv_paths_in(&self, branch: &ResourceId) -> impl Iterator<Item = &KvPath> {
        self.note(|reads| {
            reads.add_prefix(
                Table::KvHistory,
                branch.account(),
                ResourceKind::Variable,
                &[branch.identifier(), "/"].concat(),
            );
        });
        let path = |suffix: &str| {
            KvPath::new(branch.account(), &[branch.identifier(), suffix].concat()).ok()
        };
        let own = path("")
            .and_then(|path| self.plain(Facet::Path, &path.0).kv_histories.get_key_value(&path));
        // `0` is the character after `/`.
        let below =
            path("/").zip(path("0")).map(|(first, end)| self.plain.kv_histories.range(first..end));
        own.into_iter().chain(below.into_iter().flatten()).map(|(path, _)| path)
    }
}
