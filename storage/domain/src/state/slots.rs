//! Interned ids: each id in use has a slot with a 32-bit handle, and rows refer to each other by
//! handle. A slot is freed when no row refers to it any more.
//!
//! Handles depend on the order in which rows arrived, so results must never be sorted by them.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::num::NonZeroU32;
use std::ops::{Deref, Index, IndexMut};
use std::sync::Arc;

use hashbrown::HashTable;

use crate::id::{AccountName, Id, ResourceKind};
use crate::persistent::{InlineMap, Set, Vector};
use crate::records::{Annotation, Credential, PolicyVersion, Resource, Role, Secret};

/// Slots in one allocation. Changing a slot that a snapshot shares copies its whole page.
const PAGE_SLOTS: usize = 8;
/// The hash table of ids has this many groups of this many shards, so that a change copies one shard.
const SHARDS: usize = 32;

/// Index of a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Handle(NonZeroU32);

impl Handle {
    fn from_index(position: usize) -> Self {
        #[expect(clippy::expect_used, reason = "four billion ids do not fit into memory")]
        let number = u32::try_from(position + 1).ok().and_then(NonZeroU32::new).expect("few ids");
        Self(number)
    }

    fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

/// All data about one id. The boxes keep slots of simple variables small.
#[derive(Debug, Clone)]
pub(crate) struct Slot {
    /// The id. Records that contain it share its strings.
    pub(crate) id: Id,
    /// How many rows refer to this slot.
    reference_count: u32,
    /// The resource's owner; `Some` if and only if `resource` is.
    pub(crate) owner: Option<Handle>,
    pub(crate) role: Option<Box<Role>>,
    pub(crate) resource: Option<Arc<Resource>>,
    /// Permission rows on this resource.
    pub(crate) permissions: Vec<PermissionEntry>,
    /// By name, sorted.
    pub(crate) annotations: Vec<(Box<str>, Annotation)>,
    pub(crate) secret: Option<Secret>,
    pub(crate) role_data: Option<Box<RoleData>>,
    pub(crate) policy_data: Option<Box<PolicyData>>,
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
    /// Membership rows whose member this is, by role and ownership.
    pub(crate) memberships: Set<(Handle, bool)>,
    /// Resources that it owns.
    pub(crate) owned_resources: Set<Handle>,
    /// Resources that it has a permission row on.
    pub(crate) permitted_resources: Set<Handle>,
    /// Policy versions loaded by this role.
    pub(crate) loaded_versions: Set<(Handle, u32)>,
    pub(crate) credential: Option<Credential>,
}

impl RoleData {
    fn is_empty(&self) -> bool {
        self.members.is_empty()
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
    pub(crate) roles: Set<Handle>,
    pub(crate) resources: Set<Handle>,
    /// Role, member, ownership.
    pub(crate) memberships: Set<(Handle, Handle, bool)>,
    /// Resources on which it declared a permission.
    pub(crate) permitted_resources: Set<Handle>,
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
            annotations: Vec::new(),
            secret: None,
            role_data: None,
            policy_data: None,
        }
    }

    /// Roles that this one holds directly.
    pub(crate) fn memberships(&self) -> impl Iterator<Item = Handle> {
        self.role_data.iter().flat_map(|side| side.memberships.iter().map(|(role, _)| *role))
    }

    /// Roles that hold this one directly.
    pub(crate) fn members(&self) -> impl Iterator<Item = Handle> {
        self.role_data.iter().flat_map(|side| side.members.iter().map(|((member, _), _)| *member))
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

/// Half of the hash of an id. The table stores it, so that it can grow without reading the slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct IdHash(u32);

impl IdHash {
    /// The table uses the lowest and the highest bits.
    fn widened(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

type Shard = HashTable<(IdHash, Handle)>;

/// A hash table in shards that are copied on write.
#[derive(Debug, Clone)]
struct IdTable(Arc<[Arc<[Arc<Shard>; SHARDS]>; SHARDS]>);

impl Default for IdTable {
    fn default() -> Self {
        let shard = Arc::<Shard>::default();
        let group = Arc::new(std::array::from_fn(|_| Arc::clone(&shard)));
        Self(Arc::new(std::array::from_fn(|_| Arc::clone(&group))))
    }
}

impl IdTable {
    /// Uses the middle bits, which the shards themselves ignore.
    fn position(hash: IdHash) -> (usize, usize) {
        let middle = (hash.0 >> 15) as usize;
        (middle / SHARDS % SHARDS, middle % SHARDS)
    }

    fn shard(&self, hash: IdHash) -> &Shard {
        let (group, shard) = Self::position(hash);
        &self.0[group][shard]
    }

    fn shard_mut(&mut self, hash: IdHash) -> &mut Shard {
        let (group, shard) = Self::position(hash);
        Arc::make_mut(&mut Arc::make_mut(&mut Arc::make_mut(&mut self.0)[group])[shard])
    }
}

/// All slots, with a hash table from id to handle.
#[derive(Debug, Default, Clone)]
pub(crate) struct Slots {
    pages: Vector<Arc<[Slot; PAGE_SLOTS]>>,
    /// How many slots have ever been allocated; the rest of the last page is unused.
    allocated: usize,
    free: Set<Handle>,
    /// Keyed by the hash of the slot's id. It does not store the ids, because a smaller table stays
    /// in the CPU cache, and the slot is read next anyway.
    by_id: IdTable,
    hasher: RandomState,
    /// The slot of each kind that was acquired last.
    recent: [Option<Handle>; ResourceKind::ALL.len()],
    /// Interned account names, with the number of ids that use each.
    ids_per_account: InlineMap<AccountName, usize>,
}

impl Slots {
    /// The handle of an id that some row refers to.
    pub(crate) fn find(&self, id: &Id) -> Option<Handle> {
        self.find_hashed(id, self.hash(id))
    }

    fn hash(&self, id: &Id) -> IdHash {
        IdHash((self.hasher.hash_one(id) >> 32) as u32)
    }

    fn find_hashed(&self, id: &Id, hash: IdHash) -> Option<Handle> {
        let is_it = |(other, handle): &(IdHash, Handle)| *other == hash && self[*handle].id == *id;
        self.by_id.shard(hash).find(hash.widened(), is_it).map(|(_, handle)| *handle)
    }

    /// Looks at the slot of this kind that was acquired last, and at the next one. That finds most
    /// ids while the state is loaded, since all tables name them in the same order.
    fn find_near_recent(&self, id: &Id) -> Option<Handle> {
        let recent = self.recent[id.kind() as usize]?.index();
        let mut near = (recent..self.allocated).take(2).map(Handle::from_index);
        near.find(|handle| self[*handle].reference_count > 0 && self[*handle].id == *id)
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
        let handle = self.find_near_recent(id).unwrap_or_else(|| {
            let hash = self.hash(id);
            self.find_hashed(id, hash).unwrap_or_else(|| self.allocate(id, hash))
        });
        self.recent[id.kind() as usize] = Some(handle);
        self[handle].reference_count += 1;
        handle
    }

    /// Releases a reference; the last one frees the slot.
    pub(crate) fn release(&mut self, handle: Handle) {
        let slot = &mut self[handle];
        slot.trim();
        slot.reference_count -= 1;
        if slot.reference_count == 0 {
            let id = slot.id.clone();
            let hash = self.hash(&id);
            let shard = self.by_id.shard_mut(hash);
            if let Ok(entry) = shard.find_entry(hash.widened(), |(_, other)| *other == handle) {
                entry.remove();
            }
            self.free.insert(handle);
            if let Some(ids) = self.ids_per_account.get_mut(id.account()) {
                *ids -= 1;
                if *ids == 0 {
                    self.ids_per_account.remove(id.account());
                }
            }
        }
    }

    fn allocate(&mut self, id: &Id, hash: IdHash) -> Handle {
        let account = match self.ids_per_account.get_key_value(id.account()) {
            Some((shared, _)) => shared.clone(),
            None => id.account().clone(),
        };
        *self.ids_per_account.get_or_default(account.clone()) += 1;
        let id = id.with_shared_account(account);
        let slot = Slot::new(id);
        let handle = if let Some(handle) = self.free.first().copied() {
            self.free.remove(&handle);
            handle
        } else {
            if self.allocated.is_multiple_of(PAGE_SLOTS) {
                self.pages.push(Arc::new(std::array::from_fn(|_| slot.clone())));
            }
            self.allocated += 1;
            Handle::from_index(self.allocated - 1)
        };
        self[handle] = slot;
        let shard = self.by_id.shard_mut(hash);
        shard.insert_unique(hash.widened(), (hash, handle), |(hash, _)| hash.widened());
        handle
    }
}

impl Index<Handle> for Slots {
    type Output = Slot;
    fn index(&self, handle: Handle) -> &Slot {
        &self.pages[handle.index() / PAGE_SLOTS][handle.index() % PAGE_SLOTS]
    }
}

impl IndexMut<Handle> for Slots {
    fn index_mut(&mut self, handle: Handle) -> &mut Slot {
        &mut Arc::make_mut(&mut self.pages[handle.index() / PAGE_SLOTS])
            [handle.index() % PAGE_SLOTS]
    }
}
