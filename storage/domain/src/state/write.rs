//! Puts and deletes rows of the state, and keeps its indexes.

use std::sync::Arc;

use super::handle::Handle;
use super::slots::{MembershipEntry, PermissionEntry, Privilege, ResourceEntry};
use super::{
    CERTIFICATE_ANNOTATION, KV_ANNOTATION, ROTATOR_ANNOTATION, State, annotation_position,
};
use crate::model::access_request::{TemporaryKey, TemporaryMembership};
use crate::model::annotation::SYNC_UPSTREAM_NAME;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{
    Annotation, Digest, HostFactoryToken, Membership, MembershipKey, Permission, PermissionKey,
    PolicyVersion, Resource, Role, Version,
};
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};
use crate::types::persistent::InlineMap;
use crate::types::time::Timestamp;

impl State {
    /// Applies new writes, and appends them to `effects`.
    pub(crate) fn apply_all(&mut self, new: Vec<Effect>, effects: &mut Vec<Effect>) {
        for effect in &new {
            self.apply(effect);
        }
        effects.extend(new);
    }

    /// Applies one write. Deleting a row that does not exist does nothing.
    pub fn apply(&mut self, effect: &Effect) {
        match effect {
            Effect::Put(row) => self.put(row),
            Effect::Delete(key) => self.delete(key),
        }
    }

    /// Inserts or overwrites one row.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other rows are not `Indexed`")]
    pub fn put(&mut self, row: &Row) {
        match row {
            Row::Account(name, account) => {
                self.delete_account(name);
                self.accounts_by_key_id
                    .insert(account.signing_key.id.as_str().into(), name.clone());
                self.accounts.insert(name.clone(), account.clone());
            }
            Row::Role(id, role) => self.put_role(id, role),
            Row::Resource(id, resource) => self.put_resource(id, resource),
            Row::Membership(key, membership) => self.put_membership(key, membership),
            Row::Permission(key, permission) => self.put_permission(key, permission),
            Row::Annotation(id, name, annotation) => self.put_annotation(id, name, annotation),
            Row::Credential(role, credential) => {
                self.delete_credential(role);
                let handle = self.slots.acquire(role);
                self.slots[handle].role_data_mut().credential = Some(credential.clone());
            }
            Row::SecretVersion(id, version, record) => {
                let handle = self.slots.find_or_allocate(id);
                self.slots.acquire_secret(handle).versions.insert(*version, record.clone());
            }
            Row::PolicyVersion(id, version, record) => {
                self.put_policy_version(id, *version, record);
            }
            Row::StoredReply(request, answered) => {
                self.stored_replies.insert(*request, answered.clone());
            }
            Row::HostFactoryToken(digest, token) => self.put_host_factory_token(*digest, token),
            Row::ServiceCa(row) => self.service_cas.put(row),
            Row::Lease(id, lease) => self.leases.put(*id, (**lease).clone()),
            Row::SecretId(key, record) => self.secret_ids.put(key, record),
            Row::SecretIdRevocation(digest, entry) => {
                self.secret_ids.put_revocation(*digest, *entry);
            }
            Row::TokenExtension(token, until) => self.leases.put_extension(*token, *until),
            Row::LoginRevocation(key, stamp) => self.put_login_revocation(key, *stamp),
            Row::AccessRequest(key, request) => {
                Arc::make_mut(&mut self.access_requests).put(key, request);
            }
            Row::TemporaryMembership(key, row) => self.set_temporary_membership(key, Some(row)),
            Row::CountedToken(token, role) => self.leases.put_counted(*token, role),
            Row::LeaseToken(id, token) => self.leases.put_token(*id, token.clone()),
            Row::KvHistory(..) | Row::KvLifecycle(..) | Row::KvConfig(..) => {
                self.kv_changes += 1;
                row.put_into(&mut self.plain);
            }
            _ => row.put_into(&mut self.plain),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other rows are not `Indexed`")]
    fn delete(&mut self, key: &RowKey) {
        match key {
            RowKey::Account(name) => self.delete_account(name),
            RowKey::Role(id) => self.delete_role(id),
            RowKey::Resource(id) => self.delete_resource(id),
            RowKey::Membership(key) => self.delete_membership(key),
            RowKey::Permission(key) => self.delete_permission(key),
            RowKey::Annotation(id, name) => self.delete_annotation(id, name),
            RowKey::Credential(role) => self.delete_credential(role),
            RowKey::SecretVersion(id, version) => self.delete_secret_version(id, *version),
            RowKey::PolicyVersion(id, version) => self.delete_policy_version(id, *version),
            RowKey::StoredReply(request, index) => self.stored_replies.remove(*request, *index),
            RowKey::HostFactoryToken(digest) => self.delete_host_factory_token(*digest),
            RowKey::AccessRequest(key) => Arc::make_mut(&mut self.access_requests).delete(key),
            RowKey::TemporaryMembership(key) => self.set_temporary_membership(key, None),
            RowKey::ServiceCa(key) => self.service_cas.delete(key),
            RowKey::Lease(id) => self.leases.delete(*id),
            RowKey::SecretId(key) => {
                self.login_changes += 1;
                self.secret_ids.delete(key);
            }
            RowKey::SecretIdRevocation(digest) => self.secret_ids.delete_revocation(*digest),
            RowKey::TokenExtension(token) => self.leases.delete_extension(*token),
            RowKey::LoginRevocation(key) => self.delete_login_revocation(key),
            RowKey::CountedToken(token) => self.leases.delete_counted(*token),
            RowKey::LeaseToken(id) => self.leases.delete_token(*id),
            RowKey::KvHistory(_) | RowKey::KvLifecycle(_) | RowKey::KvConfig(_) => {
                self.kv_changes += 1;
                key.delete_from(&mut self.plain);
            }
            _ => key.delete_from(&mut self.plain),
        }
    }

    pub(crate) fn copy_replies_from(&mut self, other: &Self) {
        self.stored_replies.clone_from(&other.stored_replies);
    }

    fn put_host_factory_token(&mut self, digest: Digest, token: &HostFactoryToken) {
        self.delete_host_factory_token(digest);
        // Share the id between all tokens of a factory, to save memory.
        let known = self.tokens_by_factory.get_key_value(&token.factory);
        let factory = known.map_or(&token.factory, |(known, _)| known).clone();
        self.tokens_by_factory.get_or_default(factory.clone()).insert(digest);
        self.tokens_by_expiry.insert((token.expires_at, digest));
        self.host_factory_tokens.insert(digest, HostFactoryToken { factory, ..token.clone() });
    }

    fn delete_host_factory_token(&mut self, digest: Digest) {
        let Some(token) = self.host_factory_tokens.remove(&digest) else { return };
        self.tokens_by_expiry.remove(&(token.expires_at, digest));
        if let Some(digests) = self.tokens_by_factory.get_mut(&token.factory) {
            digests.remove(&digest);
            if digests.is_empty() {
                self.tokens_by_factory.remove(&token.factory);
            }
        }
    }

    fn delete_account(&mut self, name: &AccountName) {
        self.login_changes += 1;
        if let Some(before) = self.accounts.remove(name) {
            self.accounts_by_key_id.remove(&before.signing_key.id.as_str().into());
        }
    }

    fn put_role(&mut self, id: &RoleId, role: &Role) {
        self.delete_role(id);
        let policy = self.acquire_policy(role.policy.as_ref());
        let handle = self.slots.acquire(id);
        let record = Role { policy: self.id_of(policy), ..role.clone() };
        self.slots[handle].role = Some(Box::new(record));
        if let Some(policy) = policy {
            self.slots[policy].policy_data_mut().roles.insert(handle);
        }
    }

    fn delete_role(&mut self, id: &RoleId) {
        let Some(handle) = self.slots.find(id) else { return };
        let Some(record) = self.slots[handle].role.take() else { return };
        if let Some(policy) = record.policy.and_then(|policy| self.slots.find(&policy)) {
            self.slots[policy].policy_data_mut().roles.remove(handle);
            self.slots.release(policy);
        }
        self.slots.release(handle);
    }

    fn put_resource(&mut self, id: &ResourceId, resource: &Resource) {
        let (handle, entry) = self.acquire_resource(id, resource);
        if self.slots[handle].resource.is_some() {
            self.delete_resource(id);
        }
        self.add_unsorted_resource(handle, entry);
        let id = &self.slots[handle].id;
        let sorted = &mut self.resources.get_or_default(id.account().clone())[id.kind() as usize];
        sorted.insert(id.shared_identifier(), handle);
    }

    /// Adds a reference to all that a resource's row names. Returns the resource, and the rest.
    pub(super) fn acquire_resource(
        &mut self,
        id: &ResourceId,
        resource: &Resource,
    ) -> (Handle, ResourceEntry) {
        let policy = self.acquire_policy(resource.policy.as_ref());
        let owner = self.slots.acquire(&resource.owner);
        let record =
            self.last_resource.take().filter(|last| **last == *resource).unwrap_or_else(|| {
                let (owner, policy) = (self.slots[owner].id.clone(), self.id_of(policy));
                Arc::new(Resource { owner, created_at: resource.created_at, policy })
            });
        self.last_resource = Some(Arc::clone(&record));
        (self.slots.acquire(id), ResourceEntry { record, owner, policy })
    }

    /// The slot must have no record yet. The caller must have added the references, and must add the resource to the
    /// sorted list.
    pub(super) fn add_unsorted_resource(&mut self, handle: Handle, entry: ResourceEntry) {
        let ResourceEntry { record, owner, policy } = entry;
        self.slots[owner].role_data_mut().owned_resources.insert(handle);
        let slot = &mut self.slots[handle];
        slot.owner = Some(owner);
        slot.resource = Some(record);
        if let Some(policy) = policy {
            self.slots[policy].policy_data_mut().resources.insert(handle);
        }
    }

    fn delete_resource(&mut self, id: &ResourceId) {
        let Some(handle) = self.slots.find(id) else { return };
        let Some(record) = self.slots[handle].resource.take() else { return };
        if let Some(kinds) = self.resources.get_mut(id.account()) {
            kinds[id.kind() as usize].remove(&id.shared_identifier());
            if kinds.iter().all(InlineMap::is_empty) {
                self.resources.remove(id.account());
            }
        }
        if let Some(owner) = self.slots[handle].owner.take() {
            self.slots[owner].role_data_mut().owned_resources.remove(handle);
            self.slots.release(owner);
        }
        if let Some(policy) = record.policy.as_ref().and_then(|policy| self.slots.find(policy)) {
            self.slots[policy].policy_data_mut().resources.remove(handle);
            self.slots.release(policy);
        }
        self.slots.release(handle);
    }

    fn put_membership(&mut self, key: &MembershipKey, membership: &Membership) {
        self.delete_membership(key);
        let policy = self.acquire_policy(membership.policy.as_ref());
        let (role, member) = (self.slots.acquire(&key.role), self.slots.acquire(&key.member));
        if key.is_nesting() {
            self.subgroups.get_or_default(key.role.clone()).insert(key.member.clone());
        }
        let link = MembershipEntry { admin_option: membership.admin_option, policy };
        self.slots[role].role_data_mut().members.insert((member, key.ownership), link);
        self.slots[member].role_data_mut().memberships.insert((key.ownership, role));
        if let Some(policy) = policy {
            let declared = &mut self.slots[policy].policy_data_mut().memberships;
            declared.insert((role, member, key.ownership));
        }
        self.closure_cache.record_change(member);
    }

    fn delete_membership(&mut self, key: &MembershipKey) {
        let (Some(role), Some(member)) = (self.slots.find(&key.role), self.slots.find(&key.member))
        else {
            return;
        };
        let Some(link) = (self.slots[role].role_data.as_mut())
            .and_then(|side| side.members.remove(&(member, key.ownership)))
        else {
            return;
        };
        self.slots[member].role_data_mut().memberships.remove(&(key.ownership, role));
        if key.is_nesting()
            && let Some(members) = self.subgroups.get_mut(&key.role)
        {
            members.remove(&key.member);
            if members.is_empty() {
                self.subgroups.remove(&key.role);
            }
        }
        if let Some(policy) = link.policy {
            let declared = &mut self.slots[policy].policy_data_mut().memberships;
            declared.remove(&(role, member, key.ownership));
            self.slots.release(policy);
        }
        self.closure_cache.record_change(member);
        self.slots.release(role);
        self.slots.release(member);
    }

    fn set_temporary_membership(&mut self, key: &TemporaryKey, row: Option<&TemporaryMembership>) {
        if Arc::make_mut(&mut self.access_requests).set_membership(key, row) == row.is_some() {
            return;
        }
        if row.is_some() {
            let (group, member) = (self.slots.acquire(&key.group), self.slots.acquire(&key.member));
            self.slots[group].role_data_mut().temporary_members.insert(member);
            self.slots[member].role_data_mut().temporary_groups.insert(group);
            self.closure_cache.record_change(member);
        } else if let Some((group, member)) =
            self.slots.find(&key.group).zip(self.slots.find(&key.member))
        {
            self.slots[group].role_data_mut().temporary_members.remove(&member);
            self.slots[member].role_data_mut().temporary_groups.remove(&group);
            self.closure_cache.record_change(member);
            self.slots.release(group);
            self.slots.release(member);
        }
    }

    /// A copy without the temporary memberships that have expired by a time; `None` if there are none.
    pub fn without_expired_memberships(&self, now: Timestamp) -> Option<Self> {
        self.note(|reads| reads.expiries_through = reads.expiries_through.max(Some(now)));
        self.access_requests
            .has_expired_membership(now)
            .then(|| self.without_memberships_until(now))
    }

    pub(crate) fn without_temporary_memberships(&self) -> Self {
        self.without_memberships_until(Timestamp(i64::MAX))
    }

    fn without_memberships_until(&self, time: Timestamp) -> Self {
        let mut copy = self.clone();
        for key in self.access_requests().expired_memberships(time) {
            copy.set_temporary_membership(key, None);
        }
        copy
    }

    fn put_permission(&mut self, key: &PermissionKey, permission: &Permission) {
        let (resource, entry) = self.acquire_permission(key, permission);
        let is_same = |grant: &PermissionEntry| {
            grant.role == entry.role && grant.privilege == entry.privilege
        };
        if self.slots[resource].permissions.iter().any(is_same) {
            self.delete_permission(key);
        }
        self.add_permission(resource, entry);
    }

    /// Adds a reference to all that a permission names. Returns its resource, and the rest.
    pub(super) fn acquire_permission(
        &mut self,
        key: &PermissionKey,
        permission: &Permission,
    ) -> (Handle, PermissionEntry) {
        let policy = self.acquire_policy(permission.policy.as_ref());
        let (resource, role) = (self.slots.acquire(&key.resource), self.slots.acquire(&key.role));
        (
            resource,
            PermissionEntry { role, policy, privilege: self.shared_privilege(&key.privilege) },
        )
    }

    /// The resource must not have this permission yet, and the caller must have added the references.
    pub(super) fn add_permission(&mut self, resource: Handle, entry: PermissionEntry) {
        let (role, policy) = (entry.role, entry.policy);
        let last = self.slots[resource].permissions.last();
        let is_indexed = last.is_some_and(|last| (last.role, last.policy) == (role, policy));
        if !is_indexed {
            self.slots[role].role_data_mut().permitted_resources.insert(resource);
            if let Some(policy) = policy {
                self.slots[policy].policy_data_mut().permitted_resources.insert(resource);
            }
        }
        let slot = &mut self.slots[resource];
        let grants = &mut slot.permissions;
        if grants.len() < 4 {
            grants.reserve_exact(1);
        }
        if slot.id.kind() == ResourceKind::Folder {
            grants.insert(grants.partition_point(|grant| grant.role <= role), entry);
            if grants.len() == 1 {
                self.index_folder(resource);
            }
        } else {
            grants.push(entry);
        }
    }

    fn delete_permission(&mut self, key: &PermissionKey) {
        let Some((_, at)) = self.permission_entry(key) else { return };
        let Some(resource) = self.slots.find(&key.resource) else { return };
        let grants = &mut self.slots[resource].permissions;
        let is_folder = key.resource.kind() == ResourceKind::Folder;
        let PermissionEntry { role, policy, privilege } =
            if is_folder { grants.remove(at) } else { grants.swap_remove(at) };
        let was_last = grants.is_empty();
        if !grants.iter().any(|grant| grant.role == role) {
            self.slots[role].role_data_mut().permitted_resources.remove(resource);
        }
        if is_folder && was_last {
            self.unindex_folder(&key.resource);
        }
        if let Some(policy) = policy {
            if !self.slots[resource].permissions.iter().any(|grant| grant.policy == Some(policy)) {
                self.slots[policy].policy_data_mut().permitted_resources.remove(resource);
            }
            self.slots.release(policy);
        }
        let uses = self.privileges.get_or_default(privilege.clone());
        *uses -= 1;
        if *uses == 0 {
            self.privileges.remove(&privilege);
        }
        self.slots.release(resource);
        self.slots.release(role);
    }

    fn put_annotation(&mut self, id: &ResourceId, name: &str, annotation: &Annotation) {
        self.delete_annotation(id, name);
        if name == ROTATOR_ANNOTATION {
            self.with_rotator.insert(id.clone());
        }
        if name == CERTIFICATE_ANNOTATION && id.kind() == ResourceKind::Policy {
            self.with_certificate.insert(id.clone());
        }
        if name == SYNC_UPSTREAM_NAME && id.kind() == ResourceKind::User {
            self.renamed_users.get_or_default(annotation.value.as_str().into()).insert(id.clone());
        }
        if name == KV_ANNOTATION && id.kind() == ResourceKind::Policy {
            self.kv_mounts.insert(id.clone());
        }
        let policy = self.acquire_policy(annotation.policy.as_ref());
        let handle = self.slots.acquire(id);
        let record = Annotation { value: annotation.value.clone(), policy: self.id_of(policy) };
        let annotations = &mut self.slots[handle].annotations;
        if let Err(at) = annotation_position(annotations, name) {
            let mut longer = std::mem::take(annotations).into_vec();
            longer.reserve_exact(1);
            longer.insert(at, (name.into(), record));
            *annotations = longer.into();
        }
        if let Some(policy) = policy {
            self.slots[policy].policy_data_mut().annotations.insert((handle, name.into()));
        }
    }

    fn delete_annotation(&mut self, id: &ResourceId, name: &str) {
        let Some(handle) = self.slots.find(id) else { return };
        let annotations = &mut self.slots[handle].annotations;
        let Ok(at) = annotation_position(annotations, name) else { return };
        let mut shorter = std::mem::take(annotations).into_vec();
        let (name, record) = shorter.remove(at);
        *annotations = shorter.into();
        if &*name == ROTATOR_ANNOTATION {
            self.with_rotator.remove(id);
        }
        if &*name == CERTIFICATE_ANNOTATION {
            self.with_certificate.remove(id);
        }
        if &*name == SYNC_UPSTREAM_NAME {
            let value: Arc<str> = record.value.as_str().into();
            if let Some(users) = self.renamed_users.get_mut(&value) {
                users.remove(id);
                if users.is_empty() {
                    self.renamed_users.remove(&value);
                }
            }
        }
        if &*name == KV_ANNOTATION {
            self.kv_mounts.remove(id);
        }
        if let Some(policy) = record.policy.and_then(|policy| self.slots.find(&policy)) {
            self.slots[policy].policy_data_mut().annotations.remove(&(handle, name));
            self.slots.release(policy);
        }
        self.slots.release(handle);
    }

    fn delete_credential(&mut self, role: &RoleId) {
        self.login_changes += 1;
        let Some(handle) = self.slots.find(role) else { return };
        let side = self.slots[handle].role_data.as_mut();
        if side.and_then(|side| side.credential.take()).is_some() {
            self.slots.release(handle);
        }
    }

    fn delete_secret_version(&mut self, id: &ResourceId, version: Version) {
        let Some(handle) = self.slots.find(id) else { return };
        let Some(secret) = self.slots.secret_mut(handle) else { return };
        secret.versions.remove(version);
        if secret.versions.is_empty() {
            *self.slots.secret_mut(handle) = None;
            self.slots.release(handle);
        }
    }

    fn put_policy_version(&mut self, id: &ResourceId, version: u32, record: &PolicyVersion) {
        self.delete_policy_version(id, version);
        let (policy, role) = (self.slots.acquire(id), self.slots.acquire(&record.role));
        self.slots[role].role_data_mut().loaded_versions.insert((policy, version));
        let record = PolicyVersion { role: self.slots[role].id.clone(), ..record.clone() };
        self.slots[policy].policy_data_mut().versions.insert(version, Arc::new(record));
    }

    fn delete_policy_version(&mut self, id: &ResourceId, version: u32) {
        let Some(policy) = self.slots.find(id) else { return };
        let Some(record) = (self.slots[policy].policy_data.as_mut())
            .and_then(|side| side.versions.remove(&version))
        else {
            return;
        };
        if let Some(role) = self.slots.find(&record.role) {
            self.slots[role].role_data_mut().loaded_versions.remove(&(policy, version));
            self.slots.release(role);
        }
        self.slots.release(policy);
    }

    fn shared_privilege(&mut self, privilege: &str) -> Privilege {
        let known = self.privileges.get_key_value(privilege).map(|(shared, _)| shared.clone());
        let shared = known.unwrap_or_else(|| Privilege::new(privilege));
        *self.privileges.get_or_default(shared.clone()) += 1;
        shared
    }

    fn acquire_policy(&mut self, policy: Option<&ResourceId>) -> Option<Handle> {
        policy.map(|policy| self.slots.acquire(policy))
    }

    fn id_of(&self, handle: Option<Handle>) -> Option<ResourceId> {
        handle.map(|handle| self.slots[handle].id.clone())
    }
}
