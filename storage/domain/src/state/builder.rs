//! Builds a state from the rows of a database, faster than [`State::put`] can.

use super::State;
use super::handle::Handle;
use super::slots::{PermissionEntry, ResourceEntry};
use crate::model::effect::Row;
use crate::model::records::{Permission, PermissionKey, Resource, SecretVersion, Version};
use crate::types::id::{IdError, ResourceId};

/// Resources that are added to the sorted list at once, while they are still in the processor's cache.
const UNSORTED_MAX: usize = 1024;

/// A state that is being built. No two of its rows may have the same key. It is fastest if they arrive sorted.
///
/// Some methods take the id of a resource as text, and parse it only if necessary. If it is invalid, they fail, and
/// the builder must be discarded.
#[derive(Debug, Default)]
pub struct StateBuilder {
    state: State,
    unsorted: Vec<Handle>,
    /// The resource that was given as text last.
    previous: Option<Handle>,
}

/// The record of a resource. It is valid only in the builder that returned it.
#[derive(Debug)]
pub struct InternedResource(ResourceEntry);

/// The role, privilege and policy of a permission. It is valid only in the builder that returned it.
#[derive(Debug, Clone)]
pub struct InternedPermission(PermissionEntry);

impl StateBuilder {
    /// Adds any row.
    pub fn add(&mut self, row: &Row) {
        self.state.put(row);
    }

    /// Adds a resource, and returns its record for [`Self::copy_resource`].
    pub fn add_resource(&mut self, id: &ResourceId, resource: &Resource) -> InternedResource {
        let (handle, entry) = self.state.acquire_resource(id, resource);
        self.add_unsorted(handle, entry.clone());
        InternedResource(entry)
    }

    /// Adds a resource with the same record as an earlier one.
    pub fn copy_resource(&mut self, id: &str, record: &InternedResource) -> Result<(), IdError> {
        let (resource, InternedResource(entry)) = (self.find_or_allocate(id)?, record);
        for handle in [resource, entry.owner].into_iter().chain(entry.policy) {
            self.state.slots.retain(handle, 1);
        }
        self.add_unsorted(resource, entry.clone());
        Ok(())
    }

    /// Adds a permission, and returns it for [`Self::copy_permissions`].
    pub fn add_permission(&mut self, key: &PermissionKey, row: &Permission) -> InternedPermission {
        let (resource, entry) = self.state.acquire_permission(key, row);
        self.state.add_permission(resource, entry.clone());
        InternedPermission(entry)
    }

    /// Gives each of the resources each of the permissions.
    pub fn copy_permissions(
        &mut self,
        resources: &[&str],
        permissions: &[InternedPermission],
    ) -> Result<(), IdError> {
        if resources.is_empty() || permissions.is_empty() {
            return Ok(());
        }
        for InternedPermission(entry) in permissions {
            for handle in std::iter::once(entry.role).chain(entry.policy) {
                self.state.slots.retain(handle, resources.len());
            }
            *self.state.privileges.get_or_default(entry.privilege.clone()) += resources.len();
        }
        for resource in resources {
            let resource = self.find_or_allocate(resource)?;
            self.state.slots.retain(resource, permissions.len());
            self.state.slots[resource].permissions.reserve_exact(permissions.len());
            for InternedPermission(entry) in permissions {
                self.state.add_permission(resource, entry.clone());
            }
        }
        Ok(())
    }

    /// Adds a version of a secret.
    pub fn add_secret_version(
        &mut self,
        resource: &str,
        version: Version,
        record: SecretVersion,
    ) -> Result<(), IdError> {
        let resource = self.find_or_allocate(resource)?;
        self.state.slots.acquire_secret(resource).versions.insert(version, record);
        Ok(())
    }

    /// The state with all rows.
    pub fn finish(mut self) -> State {
        self.sort_resources();
        self.state
    }

    fn find_or_allocate(&mut self, id: &str) -> Result<Handle, IdError> {
        let handle = self.state.slots.find_or_allocate_text(id, self.previous)?;
        Ok(*self.previous.insert(handle))
    }

    fn add_unsorted(&mut self, resource: Handle, entry: ResourceEntry) {
        self.state.add_unsorted_resource(resource, entry);
        self.unsorted.push(resource);
        if self.unsorted.len() == UNSORTED_MAX {
            self.sort_resources();
        }
    }

    fn sort_resources(&mut self) {
        let State { slots, resources, .. } = &mut self.state;
        let list_of = |handle: &Handle| (slots[*handle].id.account(), slots[*handle].id.kind());
        for run in self.unsorted.chunk_by(|one, next| list_of(one) == list_of(next)) {
            let (account, kind) = list_of(&run[0]);
            let entries = run.iter().map(|handle| (slots[*handle].id.shared_identifier(), *handle));
            resources.get_or_default(account.clone())[kind as usize].insert_all(entries);
        }
        self.unsorted.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::effect::Effect;
    use crate::model::records::Fingerprint;
    use crate::types::id::Id;
    use crate::types::time::Timestamp;

    fn id(text: &str) -> Id {
        text.parse().unwrap()
    }

    #[test]
    fn built_state_equals_one_of_single_rows_and_frees_all_that_is_deleted() {
        let policy = Some(id("a:policy:root"));
        let record = Resource {
            owner: id("a:user:admin"),
            created_at: Timestamp(1),
            policy: policy.clone(),
        };
        let keys = |resource: &Id| {
            [("a:host:one", "read"), ("a:host:one", "execute"), ("a:group:all", "read")].map(
                |(role, privilege)| PermissionKey {
                    resource: resource.clone(),
                    role: id(role),
                    privilege: privilege.into(),
                },
            )
        };
        let permission = Permission { policy: policy.clone() };
        let rows_of = |resource: &Id| {
            let permissions = keys(resource).map(|key| Row::Permission(key, permission.clone()));
            permissions.into_iter().chain([Row::Resource(resource.clone(), record.clone())])
        };
        let (mut builder, first) = (StateBuilder::default(), id("a:variable:first"));
        let mut rows: Vec<_> = rows_of(&first).collect();
        let interned = builder.add_resource(&first, &record);
        let permissions = keys(&first).map(|key| builder.add_permission(&key, &permission));
        for list in ["a:variable", "a:webservice", "b:variable"] {
            let mut resources = Vec::new();
            for number in 0..UNSORTED_MAX + 100 {
                let resource = format!("{list}:{number}");
                builder.copy_resource(&resource, &interned).unwrap();
                rows.extend(rows_of(&id(&resource)));
                resources.push(resource);
            }
            let resources: Vec<_> = resources.iter().map(String::as_str).collect();
            builder.copy_permissions(&resources, &permissions).unwrap();
        }
        for (resource, version) in
            [("a:variable:1", 1), ("a:variable:1", 2), ("a:variable:none", 1)]
        {
            let (fingerprint, version) = (Fingerprint([0; 16]), Version(version));
            let record = SecretVersion { fingerprint, expires_at: None, created_at: Timestamp(1) };
            builder.add_secret_version(resource, version, record.clone()).unwrap();
            rows.push(Row::SecretVersion(id(resource), version, record));
        }
        let (mut built, expected) = (builder.finish(), State::from_rows(rows.clone()));
        assert_eq!(built.rows(), expected.rows());
        assert!(built.resources(None, None).eq(expected.resources(None, None)));
        let (role, policy) = (id("a:group:all"), id("a:policy:root"));
        assert_eq!(built.permissions_of_role(&role), expected.permissions_of_role(&role));
        assert_eq!(built.declared_by(&policy), expected.declared_by(&policy));

        for row in &rows {
            built.apply(&Effect::Delete(row.key()));
        }
        assert_eq!(built.slots.iter().count(), 0);
        assert!(built.privileges.is_empty() && built.resources.is_empty());
    }
}
