//! Who could have deleted or changed a variable with a write to its folder, and may therefore undo that write.

use super::delta::{Delta, RowChange};
use super::rows::{declaring_policy, subject};
use crate::model::effect::{Row, RowKey};
use crate::model::kv::KvPath;
use crate::model::records::PermissionKey;
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// For a row of a variable: its folder, the policy that owns it, and the groups that received `update` with it.
///
/// Empty if a policy declared the row or the variable. A permit that a policy declared on the variable does not count
/// either, because nobody can revoke it while the variable is deleted.
pub(super) fn of_row(delta: &Delta, row: &Row) -> Vec<Id> {
    let Some(id) = subject(row).filter(|_| declaring_policy(row).is_none()) else {
        return Vec::new();
    };
    let change = delta.find(&RowKey::Resource(id.clone()));
    let Some(Row::Resource(_, record)) = change.and_then(|change| change.rows().next()) else {
        return Vec::new();
    };
    if id.kind() != ResourceKind::Variable || record.policy.is_some() {
        return Vec::new();
    }
    let owner = Some(&record.owner).filter(|owner| owner.kind() == ResourceKind::Policy);
    let writers = permissions(delta, id).filter(|(key, change)| {
        key.privilege == "update" && change.rows().all(|row| declaring_policy(row).is_none())
    });
    let roles = owner.into_iter().chain(writers.map(|(key, _)| &key.role));
    KvPath::of(id).map(|(path, _)| path.folder()).into_iter().chain(roles.cloned()).collect()
}

/// For a variable that exists: its folder, its owner, and the roles with a permit to update it.
pub(super) fn of_variable(state: &State, id: &ResourceId) -> Vec<Id> {
    let permits = state.permissions(id).into_iter().filter(|(key, _)| key.privilege == "update");
    let folder = KvPath::of(id).map(|(path, _)| path.folder());
    let owner = state.resource(id).map(|record| record.owner.clone());
    folder.into_iter().chain(owner).chain(permits.map(|(key, _)| key.role)).collect()
}

/// The roles with a permit to update the variables of a folder.
pub(super) fn of_folder(state: &State, folder: &ResourceId) -> Vec<RoleId> {
    let permits = state.permissions(folder).into_iter().chain(state.inherited_permissions(folder));
    permits.filter(|(key, _)| key.privilege == "update").map(|(key, _)| key.role).collect()
}

fn permissions<'a>(
    delta: &'a Delta,
    id: &'a ResourceId,
) -> impl Iterator<Item = (&'a PermissionKey, &'a RowChange)> {
    let any = PermissionKey { resource: id.clone(), role: id.clone(), privilege: String::new() };
    let any = RowKey::Permission(any);
    let first = delta.changes.partition_point(|change| {
        if let RowKey::Permission(key) = &change.key {
            key.resource < *id
        } else {
            change.key < any
        }
    });
    delta.changes[first..].iter().map_while(move |change| {
        let RowKey::Permission(key) = &change.key else { return None };
        (key.resource == *id).then_some((key, change))
    })
}
