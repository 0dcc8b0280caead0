//! Builds a state from the rows of a database, faster than [`State::put`] can.

use super::State;
use super::handle::Handle;
use super::slots::PermissionEntry;
use crate::model::effect::Row;
use crate::types::id::ResourceId;

/// Resources that are added to the sorted list at once, while they are still in the processor's cache.
const UNSORTED_MAX: usize = 1024;

/// A state that is being built. No two of its rows may have the same key. It is fastest if they arrive sorted.
#[derive(Debug, Default)]
pub struct StateBuilder {
    state: State,
    unsorted: Vec<Handle>,
}

/// The role, privilege and policy of a permission. It is valid only in the builder that returned it.
#[derive(Debug, Clone)]
pub struct InternedPermission(PermissionEntry);

impl StateBuilder {
    /// Adds a row. A permission is returned, so that other resources can get it through [`Self::permit`].
    pub fn add(&mut self, row: &Row) -> Option<InternedPermission> {
        if let Row::Permission(key, permission) = row {
            let (resource, entry) = self.state.acquire_permission(key, permission);
            self.state.add_permission(resource, entry.clone());
            return Some(InternedPermission(entry));
        }
        if let Row::Resource(id, resource) = row {
            self.unsorted.push(self.state.put_unsorted_resource(id, resource));
            if self.unsorted.len() == UNSORTED_MAX {
                self.sort_resources();
            }
        } else {
            self.state.put(row);
        }
        None
    }

    /// Adds a row on this resource for each of the permissions.
    pub fn permit(
        &mut self,
        resource: &ResourceId,
        permissions: impl ExactSizeIterator<Item = InternedPermission>,
    ) {
        let state = &mut self.state;
        let resource = state.slots.acquire(resource);
        state.slots[resource].permissions.reserve_exact(permissions.len());
        for InternedPermission(entry) in permissions {
            for handle in [resource, entry.role].into_iter().chain(entry.policy) {
                state.slots.retain(handle);
            }
            *state.privileges.get_or_default(entry.privilege.clone()) += 1;
            state.add_permission(resource, entry);
        }
        state.slots.release(resource);
    }

    /// The state with all rows.
    pub fn finish(mut self) -> State {
        self.sort_resources();
        self.state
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
    use crate::model::records::{Permission, PermissionKey, Resource};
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
        let permissions = |resource: &Id| {
            [("a:host:one", "read"), ("a:host:one", "execute"), ("a:group:all", "read")].map(
                |(role, privilege)| {
                    let key = PermissionKey {
                        resource: resource.clone(),
                        role: id(role),
                        privilege: privilege.into(),
                    };
                    Row::Permission(key, Permission { policy: policy.clone() })
                },
            )
        };
        let (mut builder, mut rows) =
            (StateBuilder::default(), permissions(&id("a:variable:first")).to_vec());
        let interned: Vec<_> = rows.iter().filter_map(|row| builder.add(row)).collect();
        for list in ["a:variable", "a:webservice", "b:variable"] {
            for number in 0..UNSORTED_MAX + 100 {
                let resource = id(&format!("{list}:{number}"));
                let row = Row::Resource(resource.clone(), record.clone());
                builder.add(&row);
                builder.permit(&resource, interned.iter().cloned());
                rows.push(row);
                rows.extend(permissions(&resource));
            }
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
