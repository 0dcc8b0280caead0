//! The index of the folders that have permits, and the queries of [`crate::access::folder`].

use std::ops::Bound;
use std::sync::Arc;

use super::{Folders, Handle, State};
use crate::model::records::{Permission, PermissionKey, Resource};
use crate::model::tables::rows::Table;
use crate::state::slot_view::SlotView;
use crate::types::folder_scope::Scope;
use crate::types::id::{AccountName, ResourceId, ResourceKind};
use crate::types::persistent::InlineMap;

type ByPath = InlineMap<Arc<str>, Handle>;

impl State {
    /// The permission rows on [`Self::folders_over`]. The variable need not exist.
    pub fn inherited_permissions(&self, id: &ResourceId) -> Vec<(PermissionKey, Permission)> {
        self.folders_over(id).flat_map(|folder| self.permissions(folder)).collect()
    }

    /// The variables that a folder covers, sorted.
    pub fn variables_in<'a>(
        &'a self,
        folder: &ResourceId,
    ) -> impl Iterator<Item = (&'a ResourceId, &'a Resource)> + use<'a> {
        self.note(|reads| {
            reads.add_prefix(
                Table::Resource,
                folder.account(),
                ResourceKind::Variable,
                &[folder.path(), "/"].concat(),
            );
        });
        let kinds = self.resources.get(folder.account());
        let variables = kinds.map(|kinds| &kinds[ResourceKind::Variable as usize]);
        below(variables, folder.path(), folder.scope())
            .filter_map(|handle| self.resource_row(handle))
    }

    /// The smaller folders inside a folder that have permits, sorted. A plain folder contains its two scopes.
    pub fn folders_in<'a>(
        &'a self,
        folder: &ResourceId,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.note(|reads| {
            reads.add_prefix(
                Table::Permission,
                folder.account(),
                ResourceKind::Folder,
                &[folder.path(), "/"].concat(),
            );
        });
        let by_path = self.folders.get(folder.account()).map(|folders| &folders.by_path);
        let (scope, length) = (folder.scope(), folder.path().len());
        let all = below(by_path.filter(|_| scope != Scope::Keys), folder.path(), Scope::Whole);
        all.map(|handle| &self.slots[handle].id)
            .filter(move |id| scope == Scope::Whole || id.path().len() > length)
    }

    /// The folders of an account that have permits, sorted.
    pub fn folders<'a>(
        &'a self,
        account: &AccountName,
    ) -> impl Iterator<Item = &'a ResourceId> + use<'a> {
        self.note(|reads| reads.add_prefix(Table::Permission, account, ResourceKind::Folder, ""));
        let folders = self.folders.get(account).into_iter();
        let entries = folders.flat_map(|folders| folders.by_path.iter());
        entries.map(|(_, handle)| &self.slots[*handle].id)
    }

    pub(super) fn folders_with_prefix(
        &self,
        account: &AccountName,
        prefix: &str,
    ) -> Vec<&Arc<str>> {
        self.note(|reads| {
            reads.add_prefix(Table::Permission, account, ResourceKind::Folder, prefix);
        });
        let Some(folders) = self.folders.get(account) else { return Vec::new() };
        let later = folders.by_path.range::<Arc<str>>(Arc::from(prefix)..).map(|(path, _)| path);
        later.take_while(|path| path.starts_with(prefix)).collect()
    }

    /// The other folders whose permits apply to a variable or folder, nearest first. Only those that have permits.
    pub fn folders_over(&self, id: &ResourceId) -> impl Iterator<Item = &ResourceId> {
        self.folders_above(id).map(SlotView::id)
    }

    /// The slots of [`Self::folders_over`]. Does not allocate.
    pub(crate) fn folders_above(&self, id: &ResourceId) -> impl Iterator<Item = SlotView<'_>> {
        self.note(|reads| reads.inheritors.extend(id.inherits_from().next().map(|_| id.clone())));
        let folders = self.folders.get(id.account()).into_iter();
        let handles = folders.flat_map(move |folders| {
            let parts =
                id.inherits_from().filter(move |(path, _)| path.len() <= folders.length_max);
            parts.filter_map(move |(path, scope)| match scope {
                // The path of a variable can look like a scope.
                Scope::Whole => self
                    .slots
                    .find_parts(id.account(), ResourceKind::Folder, path)
                    .filter(|_| Scope::split(path).1 == Scope::Whole),
                Scope::Keys => folders.keys.get(path).copied(),
                Scope::Subfolders => folders.subfolders.get(path).copied(),
            })
        });
        handles.map(move |handle| self.slot(handle))
    }

    pub(super) fn index_folder(&mut self, folder: Handle) {
        let id = &self.slots[folder].id;
        let folders = self.folders.get_or_default(id.account().clone());
        folders.by_path.insert(id.shared_identifier(), folder);
        if let Some(scoped) = of_scope(folders, id.scope()) {
            scoped.insert(Arc::from(id.path()), folder);
        }
        folders.length_max = folders.length_max.max(id.identifier().len());
    }

    pub(super) fn unindex_folder(&mut self, id: &ResourceId) {
        let Some(folders) = self.folders.get_mut(id.account()) else { return };
        folders.by_path.remove(&id.shared_identifier());
        if let Some(scoped) = of_scope(folders, id.scope()) {
            scoped.remove(&Arc::from(id.path()));
        }
        if folders.by_path.is_empty() {
            self.folders.remove(id.account());
        }
    }
}

fn of_scope(folders: &mut Folders, scope: Scope) -> Option<&mut ByPath> {
    match scope {
        Scope::Whole => None,
        Scope::Keys => Some(&mut folders.keys),
        Scope::Subfolders => Some(&mut folders.subfolders),
    }
}

/// The entries below a path that are in a scope. [`Scope::Keys`] skips over subfolders, so their size does not matter.
fn below<'a>(
    by_path: Option<&'a ByPath>,
    path: &str,
    scope: Scope,
) -> impl Iterator<Item = Handle> + use<'a> {
    // `0` is the character after `/`.
    let [first, end] = ["/", "0"].map(|last| Arc::<str>::from([path, last].concat()));
    let start = first.len();
    let from = move |first: Arc<str>| {
        let range = (Bound::Included(first), Bound::Excluded(Arc::clone(&end)));
        by_path.map(|by_path| by_path.range::<Arc<str>>(range))
    };
    let mut entries = from(first);
    std::iter::from_fn(move || {
        loop {
            let (id, handle) = entries.as_mut()?.next()?;
            match (scope, id[start..].find('/')) {
                (Scope::Keys, Some(slash)) => {
                    entries = from(Arc::from([&id[..start + slash], "0"].concat()));
                }
                (Scope::Subfolders, None) => {}
                (Scope::Whole, _) | (Scope::Keys, None) | (Scope::Subfolders, Some(_)) => {
                    return Some(*handle);
                }
            }
        }
    })
}
