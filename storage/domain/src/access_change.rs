//! Finds who gains and who loses access by the events of a plan, without applying them.
//!
//! [`AccessScope::of`] copies the part of the role graph that the events can affect, so that the
//! comparison needs no lock on the state.

use std::collections::{BTreeMap, BTreeSet};

use crate::effect::{Effect, Row, RowKey};
use crate::event::Event;
use crate::evolve::evolve;
use crate::id::{Id, ResourceId, ResourceKind, RoleId};
use crate::rbac::{self, Subject};
use crate::state::State;
use crate::time::{LogIndex, Timestamp};

/// Stands for all privileges, which an owner has.
pub const ALL_PRIVILEGES: &str = "*";
/// Most resources that are compared.
const RESOURCES_MAX: usize = 10_000;
/// Most pairs of role and resource that are compared.
const PAIRS_MAX: usize = 1_000_000;
/// Most changes that are listed.
const CHANGES_MAX: usize = 1000;

/// A role whose privileges on a resource change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessChange {
    /// The role.
    pub role: RoleId,
    /// The resource.
    pub resource: ResourceId,
    /// Its privileges now.
    pub before: BTreeSet<String>,
    /// Its privileges after the events.
    pub after: BTreeSet<String>,
}

/// The result of a comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessChanges {
    /// By resource and role. Without policies as roles, since nobody acts as one, and without the owners
    /// of what is created or deleted.
    pub changes: Vec<AccessChange>,
    /// Resources with changes that the viewer sees neither before nor afterwards.
    pub hidden_resources: usize,
    /// Whether a limit was reached, so that there may be more changes.
    pub is_truncated: bool,
}

/// The resources whose access some events can change, with the rows that decide about it.
#[derive(Debug)]
pub struct AccessScope {
    resources: BTreeSet<ResourceId>,
    rows: Vec<Row>,
    is_truncated: bool,
}

impl AccessScope {
    /// Collects the scope of the events, for this viewer.
    pub fn of(state: &State, events: &[Event], viewer: &RoleId) -> Self {
        let mut resources = BTreeSet::new();
        let mut granted_roles = BTreeSet::new();
        let mut holders = vec![viewer.clone()];
        for effect in events.iter().flat_map(|event| effects(state, event)) {
            let key = match effect {
                Effect::Put(row) => {
                    if let Row::Resource(_, record) = &*row {
                        holders.push(record.owner.clone());
                    }
                    row.key()
                }
                Effect::Delete(key) => key,
            };
            if let RowKey::Membership(key) = key {
                granted_roles.insert(key.role);
                holders.push(key.member);
            } else if let RowKey::Permission(key) = key {
                resources.insert(key.resource);
                holders.push(key.role);
            } else if let RowKey::Resource(id) = key {
                resources.insert(id);
            }
        }
        let mut held = BTreeSet::new();
        for role in &granted_roles {
            if !held.contains(role) {
                held.extend(rbac::held_roles(state, role));
            }
        }
        for role in &held {
            if resources.len() > RESOURCES_MAX {
                break;
            }
            resources.extend(state.owned_resources(role));
            resources
                .extend(state.permissions_of_role(role).into_iter().map(|(key, _)| key.resource));
        }
        let is_truncated = resources.len() > RESOURCES_MAX;
        let resources: BTreeSet<ResourceId> = resources.into_iter().take(RESOURCES_MAX).collect();
        holders.extend(granted_roles);
        Self { rows: deciding_rows(state, &resources, holders), resources, is_truncated }
    }

    /// Compares access before and after the same events.
    pub fn compare(self, events: &[Event], viewer: Subject<'_>) -> AccessChanges {
        let mut after = State::from_rows(self.rows.clone());
        let before = State::from_rows(self.rows);
        for event in events {
            for effect in effects(&after, event) {
                after.apply(&effect);
            }
        }
        let mut result =
            AccessChanges { is_truncated: self.is_truncated, ..AccessChanges::default() };
        let mut pairs = 0;
        for resource in &self.resources {
            let (old, new) = (privileges(&before, resource), privileges(&after, resource));
            let stays = before.resource(resource).is_some() && after.resource(resource).is_some();
            let roles: BTreeSet<&RoleId> = old.keys().chain(new.keys()).collect();
            pairs += roles.len();
            let mut changes = roles
                .into_iter()
                .filter(|role| {
                    role.kind() != ResourceKind::Policy && old.get(role) != new.get(role)
                })
                .map(|role| AccessChange {
                    role: role.clone(),
                    resource: resource.clone(),
                    before: old.get(role).cloned().unwrap_or_default(),
                    after: new.get(role).cloned().unwrap_or_default(),
                })
                .filter(|one| {
                    stays || one.before.union(&one.after).all(|name| name != ALL_PRIVILEGES)
                });
            if [&before, &after].iter().any(|state| rbac::is_visible(state, viewer, resource)) {
                result.changes.extend(changes);
            } else if changes.next().is_some() {
                result.hidden_resources += 1;
            }
            if result.changes.len() > CHANGES_MAX || pairs > PAIRS_MAX {
                result.changes.truncate(CHANGES_MAX);
                result.is_truncated = true;
                break;
            }
        }
        result
    }
}

fn effects(state: &State, event: &Event) -> Vec<Effect> {
    evolve(state, LogIndex(0), Timestamp(0), event)
}

/// The resources with their permissions, and all roles from which a chain leads to them or to a holder.
fn deciding_rows(
    state: &State,
    resources: &BTreeSet<ResourceId>,
    mut holders: Vec<RoleId>,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for resource in resources {
        holders.extend(state.resource(resource).map(|record| record.owner.clone()));
        for (key, row) in state.permissions(resource) {
            holders.push(key.role.clone());
            rows.push(Row::Permission(key, row));
        }
    }
    let mut roles = BTreeSet::<Id>::new();
    while let Some(role) = holders.pop() {
        if roles.insert(role.clone()) {
            for (key, row) in state.members(&role) {
                holders.push(key.member.clone());
                rows.push(Row::Membership(key, row));
            }
        }
    }
    for id in roles.union(resources) {
        rows.extend(state.role(id).map(|row| Row::Role(id.clone(), row.clone())));
        rows.extend(state.resource(id).map(|row| Row::Resource(id.clone(), row.clone())));
    }
    rows
}

/// The privileges of every role on a resource.
fn privileges(state: &State, resource: &ResourceId) -> BTreeMap<RoleId, BTreeSet<String>> {
    let named: BTreeSet<String> =
        state.permissions(resource).into_iter().map(|(key, _)| key.privilege).collect();
    let mut found = BTreeMap::<RoleId, BTreeSet<String>>::new();
    for privilege in named {
        for role in rbac::permitted_roles(state, &privilege, resource) {
            found.entry(role).or_default().insert(privilege.clone());
        }
    }
    for owner in rbac::owning_roles(state, resource) {
        found.insert(owner, BTreeSet::from([ALL_PRIVILEGES.to_owned()]));
    }
    found
}
