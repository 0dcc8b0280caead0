//! Interned ids: each id in use has a slot with a 32-bit handle, and rows refer to each other by
//! handle. A slot is freed when no row refers to it any more.
//!
//! Handles depend on the order in which rows arrived, so results must never be sorted by them.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::{Deref, Index, IndexMut};
use std::sync::Arc;

use super::handle::{Handle, HandleSet};
use crate::model::records::{Annotation, Credential, PolicyVersion, Resource, Role, Secret};
use crate::types::id::{AccountName, Id, IdError, ResourceKind};
use crate::types::persistent::{HashIndex, InlineMap, KeyHash, Set, Vector};

/// Slots in one allocation. Changing a slot that a snapshot shares copies its whole page.
const PAGE_SLOTS: usize = 8;
// With its reference count, a larger page would take jemalloc's next size class of 1,280 bytes.
const _: () = assert!(size_of::<(usize, [Slot; PAGE_SLOTS])>() <= 1024);

/// All data about one id. The boxes keep slots of simple variables small.
#[derive(Debug, Clone)]
pub(super) struct Slot {
    /// The id. Records that contain it share its strings.
    pub(crate) id: Id,
    /// How many rows refer to this slot.
    reference_count: u32,
    /// The resource's owner; `Some` if and only if `resource` is.
    pub(crate) owner: Option<Handle>,
    pub(crate) role: Option<Box<Role>>,
    pub(crate) resource: Option<Arc<Resource>>,
    /// Permission rows on this resource. Those of a folder are sorted by the handle of their role.
    pub(crate) permissions: Vec<PermissionEntry>,
    /// By name, sorted.
    pub(crate) annotations: Box<[(Box<str>, Annotation)]>,
    pub(crate) role_data: Option<Box<RoleData>>,
    pub(crate) policy_data: Option<Box<PolicyData>>,
}

/// A resource's record, with the handles of the ids in it.
#[derive(Debug, Clone)]
pub(super) struct ResourceEntry {
    pub(super) record: Arc<Resource>,
    pub(super) owner: Handle,
    pub(super) policy: Option<Handle>,
}

/// One permission row of a resource.
#[derive(Debug, Clone)]
pub(crate) struct PermissionEntry {
    pub(crate) role: Handle,
    pub(crate) policy: Option<Handle>,
    pub(crate) privilege: Privilege,
}

/// The shared name of a privilege. Half as large as an `Arc<str>`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Privilege(Arc<String>);

impl Privilege {
    pub(crate) fn new(name: &str) -> Self {
        Self(Arc::new(name.to_owned()))
    }
}

impl Deref for Privilege {
    type Target = str;
    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Privilege {
    fn borrow(&self) -> &str {
        self
    }
}

/// One membership row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MembershipEntry {
    pub(crate) admin_option: bool,
    pub(crate) policy: Option<Handle>,
}

/// Data about an id as a role.
#[derive(Debug, Default, Clone)]
pub(crate) struct RoleData {
    /// Membership rows whose role this is, by member and ownership.
    pub(crate) members: InlineMap<(Handle, bool), MembershipEntry>,
    /// Membership rows whose member this is, by ownership and role.
    pub(crate) memberships: Set<(bool, Handle)>,
    /// The temporary members of this group.
    pub(crate) temporary_members: Set<Handle>,
    /// The groups of which this is a temporary member.
    pub(crate) temporary_groups: Set<Handle>,
    /// Resources that it owns.
    pub(crate) owned_resources: HandleSet,
    /// Resources and folders that it has a permission row on.
    pub(crate) permitted_resources: HandleSet,
    /// Policy versions loaded by this role.
    pub(crate) loaded_versions: Set<(Handle, u32)>,
    pub(crate) credential: Option<Credential>,
}

impl RoleData {
    fn is_empty(&self) -> bool {
        self.members.is_empty()
            && self.temporary_members.is_empty()
            && self.temporary_groups.is_empty()
            && self.memberships.is_empty()
            && self.owned_resources.is_empty()
            && self.permitted_resources.is_empty()
            && self.loaded_versions.is_empty()
            && self.credential.is_none()
    }
}

/// Data about an id as a policy: its versions, and the rows that it declared.
#[derive(Debug, Default, Clone)]
pub(crate) struct PolicyData {
    pub(crate) versions: BTreeMap<u32, Arc<PolicyVersion>>,
    pub(crate) roles: HandleSet,
    pub(crate) resources: HandleSet,
    /// Role, member, ownership.
    pub(crate) memberships: Set<(Handle, Handle, bool)>,
    /// Resources on which it declared a permission.
    pub(crate) permitted_resources: HandleSet,
    /// Resource, name.
    pub(crate) annotations: Set<(Handle, Box<str>)>,
}

impl PolicyData {
    fn is_empty(&self) -> bool {
        self.versions.is_empty()
            && self.roles.is_empty()
            && self.resources.is_empty()
            && self.memberships.is_empty()
            && self.permitted_resources.is_empty()
            && self.annotations.is_empty()
    }
}

impl Slot {
    fn new(id: Id) -> Self {
        Self {
            id,
            reference_count: 0,
            owner: None,
            role: None,
            resource: None,
            permissions: Vec::new(),
            annotations: Box::default(),
            role_data: None,
            policy_data: None,
        }
    }

    /// Roles that this one holds directly.
    pub(crate) fn memberships(&self) -> impl Iterator<Item = Handle> {
        self.role_data.iter().flat_map(|side| {
            side.memberships
                .iter()
                .map(|(_, role)| role)
                .chain(side.temporary_groups.iter())
                .copied()
        })
    }

    /// Roles that hold this one directly.
    pub(crate) fn members(&self) -> impl Iterator<Item = Handle> {
        self.role_data.iter().flat_map(|side| {
            side.members
                .iter()
                .map(|((member, _), _)| member)
                .chain(side.temporary_members.iter())
                .copied()
        })
    }

    /// If a role is a permanent member of this one, whether it is as the owner.
    pub(crate) fn membership_of(&self, member: Handle) -> Option<bool> {
        let members = &self.role_data.as_ref()?.members;
        [true, false].into_iter().find(|ownership| members.get(&(member, *ownership)).is_some())
    }

    /// Its data as a role, created if missing.
    pub(crate) fn role_data_mut(&mut self) -> &mut RoleData {
        self.role_data.get_or_insert_default()
    }

    /// Its data as a policy, created if missing.
    pub(crate) fn policy_data_mut(&mut self) -> &mut PolicyData {
        self.policy_data.get_or_insert_default()
    }

    /// Frees role and policy data that have become empty.
    fn trim(&mut self) {
        self.role_data.take_if(|side| side.is_empty());
        self.policy_data.take_if(|side| side.is_empty());
    }
}

/// All slots, with a hash table from id to handle.
#[derive(Debug, Default, Clone)]
pub(super) struct Slots {
    pages: Vector<triomphe::Arc<[Slot; PAGE_SLOTS]>>,
    /// The secret of each slot. It changes far more often than the rest, which is then not copied.
    secrets: Vector<triomphe::Arc<[Option<Secret>; PAGE_SLOTS]>>,
    /// How many slots have ever been allocated; the rest of the last page is unused.
    allocated: usize,
    free: HandleSet,
    by_id: HashIndex<Handle>,
    /// The slot of each kind that [`Self::find_or_allocate`] returned last.
    recent: [Option<Handle>; ResourceKind::ALL.len()],
    /// Interned account names, with the number of ids that use each.
    ids_per_account: InlineMap<AccountName, usize>,
}

impl Slots {
    /// The handle of an id that some row refers to.
    pub(crate) fn find(&self, id: &Id) -> Option<Handle> {
        self.find_hashed(id, self.hash(id))
    }

    /// As [`Self::find`], without having to allocate an id.
    pub(crate) fn find_parts(
        &self,
        account: &AccountName,
        kind: ResourceKind,
        identifier: &str,
    ) -> Option<Handle> {
        let parts = (account, kind, identifier);
        let mut candidates = self.by_id.candidates(self.by_id.hash(&parts));
        candidates.find(|handle| parts_of(&self[*handle].id) == parts)
    }

    fn hash(&self, id: &Id) -> KeyHash {
        self.by_id.hash(&parts_of(id))
    }

    fn find_hashed(&self, id: &Id, hash: KeyHash) -> Option<Handle> {
        self.by_id.candidates(hash).find(|handle| self[*handle].id == *id)
    }

    /// Looks at a slot and at the next one. That finds most ids while the state is loaded, since all tables name them
    /// in the same order.
    fn find_near(&self, near: Handle, parts: (&AccountName, ResourceKind, &str)) -> Option<Handle> {
        (near.index()..self.allocated).take(2).map(Handle::from_index).find(|handle| {
            let slot = &self[*handle];
            slot.reference_count > 0 && parts_of(&slot.id) == parts
        })
    }

    pub(crate) fn secret(&self, handle: Handle) -> Option<&Secret> {
        self.secrets[handle.index() / PAGE_SLOTS][handle.index() % PAGE_SLOTS].as_ref()
    }

    pub(crate) fn secret_mut(&mut self, handle: Handle) -> &mut Option<Secret> {
        let page = triomphe::Arc::make_mut(&mut self.secrets[handle.index() / PAGE_SLOTS]);
        &mut page[handle.index() % PAGE_SLOTS]
    }

    /// The slot of an id that some row refers to.
    pub(crate) fn slot(&self, id: &Id) -> Option<&Slot> {
        self.find(id).map(|handle| &self[handle])
    }

    /// All slots in use, in arbitrary order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Slot> {
        self.pages.iter().flat_map(|page| page.iter()).filter(|slot| slot.reference_count > 0)
    }

    /// Adds a reference to an id and allocates a slot if needed.
    pub(crate) fn acquire(&mut self, id: &Id) -> Handle {
        let handle = self.find_or_allocate(id);
        self.retain(handle, 1);
        handle
    }

    /// Adds references to a slot.
    pub(crate) fn retain(&mut self, handle: Handle, rows: usize) {
        #[expect(clippy::expect_used, reason = "four billion rows do not fit into memory")]
        let rows = u32::try_from(rows).expect("few rows");
        self[handle].reference_count += rows;
    }

    /// The secret of a slot, which is created if there is none. All its versions share one reference.
    pub(crate) fn acquire_secret(&mut self, handle: Handle) -> &mut Secret {
        if self.secret(handle).is_none() {
            self.retain(handle, 1);
        }
        self.secret_mut(handle).get_or_insert_default()
    }

    /// The slot of an id. The caller must add a reference to it.
    pub(crate) fn find_or_allocate(&mut self, id: &Id) -> Handle {
        let recent = self.recent[id.kind() as usize];
        let handle = recent.and_then(|recent| self.find_near(recent, parts_of(id)));
        let handle = handle.unwrap_or_else(|| {
            let hash = self.hash(id);
            self.find_hashed(id, hash).unwrap_or_else(|| self.allocate(id, hash))
        });
        self.recent[id.kind() as usize] = Some(handle);
        handle
    }

    /// The same for the text of an id, which is not parsed if its slot is `near` or the next one.
    pub(crate) fn find_or_allocate_text(
        &mut self,
        text: &str,
        near: Option<Handle>,
    ) -> Result<Handle, IdError> {
        let sibling = near.and_then(|near| Some((near, self[near].id.sibling_identifier(text)?)));
        let Some((near, identifier)) = sibling else {
            return Ok(self.find_or_allocate(&text.parse()?));
        };
        let (account, kind, _) = parts_of(&self[near].id);
        if let Some(handle) = self.find_near(near, (account, kind, identifier)) {
            return Ok(handle);
        }
        let id = Id::new(account.clone(), kind, identifier)?;
        Ok(self.find_or_allocate(&id))
    }

    /// Releases a reference; the last one frees the slot.
    pub(crate) fn release(&mut self, handle: Handle) {
        let slot = &mut self[handle];
        slot.trim();
        slot.reference_count -= 1;
        if slot.reference_count == 0 {
            let id = slot.id.clone();
            let hash = self.hash(&id);
            self.by_id.remove(hash, handle);
            self.free.insert(handle);
            if let Some(ids) = self.ids_per_account.get_mut(id.account()) {
                *ids -= 1;
                if *ids == 0 {
                    self.ids_per_account.remove(id.account());
                }
            }
        }
    }

    fn allocate(&mut self, id: &Id, hash: KeyHash) -> Handle {
        let account = match self.ids_per_account.get_key_value(id.account()) {
            Some((shared, _)) => shared.clone(),
            None => id.account().clone(),
        };
        *self.ids_per_account.get_or_default(account.clone()) += 1;
        let id = id.with_shared_account(account);
        let slot = Slot::new(id);
        let reusable = self.free.iter().next();
        let handle = if let Some(handle) = reusable {
            self.free.remove(handle);
            handle
        } else {
            if self.allocated.is_multiple_of(PAGE_SLOTS) {
                self.pages.push(triomphe::Arc::new(std::array::from_fn(|_| slot.clone())));
                self.secrets.push(triomphe::Arc::default());
            }
            self.allocated += 1;
            Handle::from_index(self.allocated - 1)
        };
        self[handle] = slot;
        self.by_id.insert(hash, handle);
        handle
    }
}

fn parts_of(id: &Id) -> (&AccountName, ResourceKind, &str) {
    (id.account(), id.kind(), id.identifier())
}

impl Index<Handle> for Slots {
    type Output = Slot;
    fn index(&self, handle: Handle) -> &Slot {
        &self.pages[handle.index() / PAGE_SLOTS][handle.index() % PAGE_SLOTS]
    }
}

impl IndexMut<Handle> for Slots {
    fn index_mut(&mut self, handle: Handle) -> &mut Slot {
        &mut triomphe::Arc::make_mut(&mut self.pages[handle.index() / PAGE_SLOTS])
            [handle.index() % PAGE_SLOTS]
    }
}
