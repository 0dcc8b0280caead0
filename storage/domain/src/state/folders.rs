//! The index of the folders that have permits, and the queries of [`crate::folder`].

use std::ops::Bound;
use std::sync::Arc;

use super::{Handle, Slot, State, sorted};
use crate::id::{AccountName, ResourceId, ResourceKind};
use crate::persistent::InlineMap;
use crate::records::{Permission, PermissionKey, Resource};

type ByPath = InlineMap<Arc<str>, Handle>;

impl State {
    /// The permission rows on the folders above a variable or folder, nearest first. The variable need not exist.
    pub fn inherited_permissions(&self, id: &ResourceId) -> Vec<(PermissionKey, Permission)> {
        let rows = self.folders_above(id).flat_map(|slot| {
            sorted(slot.permissions.iter().map(|grant| self.permission_row(slot, grant)))
        });
        rows.collect()
    }

    /// The variables below a folder, at any depth, sorted.
    pub fn variables_in<'a>(
        &'a self,
        folder: &ResourceId,
    ) -> impl Iterator<Item = (&'a ResourceId, &'a Resource)> + use<'a> {
        let kinds = self.resources.get(folder.account());
        let variables = kinds.map(|kinds| &kinds[ResourceKind::Variable as usize]);
        below(variables, folder).filter_map(|handle| self.resource_row(handle))
    }

    /// The folders strictly below a folder that have permits, sorted.
    pub fn folders_in<'a>(
        &'a self,
        folder: &ResourceId,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        let by_path = self.folders.get(folder.account()).map(|folders| &folders.by_path);
        below(by_path, folder).map(|handle| &self.slots[handle].id)
    }

    /// The folders of an account that have permits, sorted.
    pub fn folders<'a>(
        &'a self,
        account: &AccountName,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        let folders = self.folders.get(account).into_iter();
        let entries = folders.flat_map(|folders| folders.by_path.iter());
        entries.map(|(_, handle)| &self.slots[*handle].id)
    }

    /// The slots of the folders above a variable or folder that have permits, nearest first. Does not allocate.
    pub(crate) fn folders_above(&self, id: &ResourceId) -> impl Iterator<Item = &Slot> {
        let folders = self.folders.get(id.account()).into_iter();
        let paths = folders.flat_map(move |folders| {
            id.paths_above().filter(move |path| path.len() <= folders.length_max)
        });
        paths
            .filter_map(move |path| self.slots.find_parts(id.account(), ResourceKind::Folder, path))
            .map(move |handle| &self.slots[handle])
    }

    pub(super) fn index_folder(&mut self, folder: Handle) {
        let id = &self.slots[folder].id;
        let folders = self.folders.get_or_default(id.account().clone());
        folders.by_path.insert(id.shared_identifier(), folder);
        folders.length_max = folders.length_max.max(id.identifier().len());
    }

    pub(super) fn unindex_folder(&mut self, id: &ResourceId) {
        let Some(folders) = self.folders.get_mut(id.account()) else { return };
        folders.by_path.remove(&id.shared_identifier());
        if folders.by_path.is_empty() {
            self.folders.remove(id.account());
        }
    }
}

fn below<'a>(
    by_path: Option<&'a ByPath>,
    folder: &ResourceId,
) -> impl Iterator<Item = Handle> + use<'a> {
    // `0` is the character after `/`.
    let [first, end] =
        ["/", "0"].map(|last| Arc::<str>::from([folder.identifier(), last].concat()));
    let range = (Bound::Included(first), Bound::Excluded(end));
    let entries = by_path.map(|by_path| by_path.range::<Arc<str>>(range));
    entries.into_iter().flatten().map(|(_, handle)| *handle)
}
