//! Plans what a load removes: the rows that a replacement no longer declares, explicit deletions, and everything that
//! depends on them. The dependents are read without recording, because the log determines them again.

use std::collections::{HashMap, HashSet};

use conclave_domain::access::folder;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{MembershipKey, PermissionKey};
use conclave_domain::rules::kv;
use conclave_domain::state::{KV_ANNOTATION, State};
use conclave_domain::types::id::{Id, ResourceId, ResourceKind, RoleId};

use super::Planner;
use crate::error::{InvalidRecord, PolicyError};
use crate::resolve::Deletion;

/// Records to remove with everything that depends on them, owners first.
#[derive(Default)]
struct PlannedRemoval {
    ids: Vec<Id>,
    id_set: HashSet<Id>,
    memberships: Vec<MembershipKey>,
    permissions: Vec<PermissionKey>,
    annotations: Vec<(ResourceId, String)>,
}

impl PlannedRemoval {
    fn add(&mut self, id: Id) {
        if self.id_set.insert(id.clone()) {
            self.ids.push(id);
        }
    }

    /// Whether a record outlives its owner: the cascade passes a KV key to its mount, unless that is removed, too.
    fn spares(&self, state: &State, owned: &Id) -> bool {
        kv::heir(state, owned).is_some_and(|mount| !self.id_set.contains(&mount))
    }
}

impl<'a> Planner<'a> {
    /// The new owner that this load gives to an existing resource of this policy.
    fn new_owner(&self, id: &ResourceId) -> Option<&'a RoleId> {
        let record = self.desired.record(id)?;
        let resource = self.state.resource(id)?;
        let changes =
            self.is_declared_here(resource.policy.as_ref()) && resource.owner != record.owner;
        changes.then_some(&record.owner)
    }

    /// Plans the removal of everything that this policy no longer declares.
    pub(super) fn remove_undeclared(&mut self) -> Result<(), PolicyError> {
        let declared = self.unrecorded.declared_by(self.target);
        let mut removal = PlannedRemoval::default();
        let ids = declared.roles.into_iter().chain(declared.resources);
        for id in ids.filter(|id| !self.desired.by_id.contains_key(id)) {
            removal.add(id);
        }
        let handovers = self.expand_removal(&mut removal);

        let grants: HashSet<&MembershipKey> =
            self.desired.grants.iter().map(|grant| &grant.key).collect();
        let permits: HashSet<&PermissionKey> =
            self.desired.permits.iter().map(|permit| &permit.key).collect();
        // Ownership rows follow from owners and are never removed directly.
        removal.memberships.extend(
            declared.memberships.into_iter().filter(|row| !row.ownership && !grants.contains(row)),
        );
        removal
            .permissions
            .extend(declared.permissions.into_iter().filter(|row| !permits.contains(row)));
        let ending = self.ending_folder_permits(&removal.ids, &removal.id_set);
        removal.permissions.extend(ending);
        removal.annotations.extend(declared.annotations.into_iter().filter(|(id, name)| {
            let record = self.desired.record(id);
            !record.is_some_and(|record| record.annotations.iter().any(|(n, _)| n == name))
        }));

        for id in handovers {
            if let Some(owner) = self.new_owner(&id) {
                self.change_owner(&id, owner);
            }
        }
        self.remove(removal)
    }

    /// Adds what the removed roles own and the removed policies declared. Returns the resources of
    /// removed roles that this load gives to another owner.
    fn expand_removal(&self, removal: &mut PlannedRemoval) -> Vec<Id> {
        let (mut handovers, mut spared) = (Vec::new(), Vec::new());
        let mut next = 0;
        loop {
            while let Some(id) = removal.ids.get(next).cloned() {
                next += 1;
                if id.kind().is_role() {
                    for owned in self
                        .unrecorded
                        .owned_resources(&id)
                        .into_iter()
                        .filter(|id| self.is_same_account(id))
                    {
                        if self.new_owner(&owned).is_some() {
                            handovers.push(owned);
                        } else if removal.spares(&self.unrecorded, &owned) {
                            spared.push(owned);
                        } else {
                            removal.add(owned);
                        }
                    }
                }
                if id.kind() == ResourceKind::Policy {
                    let declared = self.unrecorded.declared_by(&id);
                    for id in declared.roles.into_iter().chain(declared.resources) {
                        removal.add(id);
                    }
                    removal.memberships.extend(declared.memberships);
                    removal.permissions.extend(declared.permissions);
                    removal.annotations.extend(declared.annotations);
                }
            }
            // A resource is removed, too, if its new owner is removed.
            let before = removal.ids.len();
            for key in &spared {
                if !removal.spares(&self.unrecorded, key) {
                    removal.add(key.clone());
                }
            }
            handovers.retain(|id| {
                let lost = self.new_owner(id).is_none_or(|owner| removal.id_set.contains(owner));
                if lost {
                    removal.add(id.clone());
                }
                !lost && !removal.id_set.contains(id)
            });
            if removal.ids.len() == before {
                return handovers;
            }
        }
    }

    /// Adds the events of a complete removal to the plan.
    fn remove(&mut self, removal: PlannedRemoval) -> Result<(), PolicyError> {
        if removal.id_set.contains(self.target) {
            return Err(self.self_deletion_error());
        }
        self.progress.removed.ids = removal.id_set;
        for key in removal.memberships {
            let alone = !self.progress.removed.ids.contains(&key.role)
                && !self.progress.removed.ids.contains(&key.member);
            if alone && self.progress.removed.memberships.insert(key.clone()) {
                self.progress.plan.changes.push(Event::MembershipRemoved { key });
            }
        }
        for key in removal.permissions {
            let alone = !self.progress.removed.ids.contains(&key.resource)
                && !self.progress.removed.ids.contains(&key.role);
            if alone && self.progress.removed.permissions.insert(key.clone()) {
                self.progress.plan.changes.push(Event::PermissionRemoved { key });
            }
        }
        // A mount is turned off last, so that it still takes over the keys of the removed policies.
        let mut last = Vec::new();
        for (resource, name) in removal.annotations {
            let alone = !self.progress.removed.ids.contains(&resource);
            if alone && self.progress.removed.annotations.insert((resource.clone(), name.clone())) {
                let changes =
                    if name == KV_ANNOTATION { &mut last } else { &mut self.progress.plan.changes };
                changes.push(Event::AnnotationRemoved { resource, name });
            }
        }
        for id in removal.ids.into_iter().rev() {
            self.remove_id(id);
        }
        self.progress.plan.changes.extend(last);
        Ok(())
    }

    /// The folder permits that are removed with the policies among these records, unless the text repeats them.
    fn ending_folder_permits(&self, ids: &[Id], removed: &HashSet<Id>) -> Vec<PermissionKey> {
        let is_deleted = |id: &Id| removed.contains(id) || self.progress.removed.ids.contains(id);
        let permits =
            ids.iter().flat_map(|id| folder::permits_ending_with(&self.unrecorded, id, is_deleted));
        permits.filter(|key| !self.desired.folder_permits.contains(key)).collect()
    }

    fn remove_id(&mut self, id: Id) {
        self.progress.plan.changes.push(Event::ResourceRemoved { resource: id.clone() });
        if id.kind().is_role() {
            self.progress.plan.changes.push(Event::RoleRemoved { role: id });
        }
    }

    fn self_deletion_error(&self) -> PolicyError {
        PolicyError::Invalid {
            object: InvalidRecord::DeletesItself(self.target.identifier().to_owned()),
            location: None,
        }
    }

    /// The log deletes a role whoever owns it by then, so only its absence is recorded.
    fn exists(&self, id: &Id) -> bool {
        self.unrecorded.role(id).is_some() || self.state.resource(id).is_some()
    }

    /// Whether a deletion applies to a row, even if another part of this load removes that row first.
    fn has_match(&self, deletion: &Deletion) -> bool {
        match deletion {
            Deletion::Record(id) => self.desired.by_id.contains_key(id) || self.exists(id),
            Deletion::Membership(key) => {
                self.progress.added_memberships.contains(key)
                    || self
                        .state
                        .membership(key)
                        .is_some_and(|row| self.is_declared_here(row.policy.as_ref()))
            }
            Deletion::Permission(key) => {
                self.progress.added_permissions.contains(key)
                    || self
                        .state
                        .permission(key)
                        .is_some_and(|row| self.is_declared_here(row.policy.as_ref()))
            }
        }
    }

    /// Plans `!delete`, `!revoke` and `!deny`, in the order of the text.
    pub(super) fn plan_deletions(&mut self) -> Result<(), PolicyError> {
        let desired = self.desired;
        if desired.deletions.is_empty() {
            return Ok(());
        }
        let mut owned: HashMap<&RoleId, Vec<&Id>> = HashMap::new();
        let owners = std::mem::take(&mut self.progress.new_owners);
        for (id, owner) in &owners {
            owned.entry(owner).or_default().push(id);
        }
        for ids in owned.values_mut() {
            // Sort, because the map has no defined order and plans must be deterministic.
            ids.sort_unstable();
        }
        let mut deleted: HashSet<Id> = HashSet::new();
        let mut policies = Vec::new();
        let mut dropped_memberships: HashSet<&MembershipKey> = HashSet::new();
        let mut dropped_permissions: HashSet<&PermissionKey> = HashSet::new();
        for deletion in &desired.deletions {
            if !self.has_match(deletion) {
                self.progress.no_effect.unmatched(deletion, self.target);
            }
            match deletion {
                Deletion::Record(id) => {
                    let is_there = owners.contains_key(id)
                        || (!self.progress.removed.ids.contains(id) && self.exists(id));
                    if !is_there || deleted.contains(id) {
                        continue;
                    }
                    let found = self.cascade_of(id, &owners, &owned, &mut deleted);
                    if deleted.contains(self.target) {
                        return Err(self.self_deletion_error());
                    }
                    policies.extend(
                        found.ids.iter().filter(|id| id.kind() == ResourceKind::Policy).cloned(),
                    );
                    for id in found.ids.into_iter().rev() {
                        self.remove_id(id);
                    }
                    for key in found.memberships {
                        if !deleted.contains(&key.role) && !deleted.contains(&key.member) {
                            self.progress.plan.changes.push(Event::MembershipRemoved { key });
                        }
                    }
                    for key in found.permissions {
                        if !deleted.contains(&key.resource) && !deleted.contains(&key.role) {
                            self.progress.removed.permissions.insert(key.clone());
                            self.progress.plan.changes.push(Event::PermissionRemoved { key });
                        }
                    }
                    for (resource, name) in found.annotations {
                        if !deleted.contains(&resource) {
                            self.progress
                                .plan
                                .changes
                                .push(Event::AnnotationRemoved { resource, name });
                        }
                    }
                }
                Deletion::Membership(key) => {
                    let is_ours = self.progress.added_memberships.contains(key)
                        || self
                            .membership(key)
                            .is_some_and(|row| self.is_declared_here(row.policy.as_ref()));
                    let went = deleted.contains(&key.role) || deleted.contains(&key.member);
                    if is_ours && !went && dropped_memberships.insert(key) {
                        self.progress
                            .plan
                            .changes
                            .push(Event::MembershipRemoved { key: key.clone() });
                    }
                }
                Deletion::Permission(key) => {
                    let is_ours = self.progress.added_permissions.contains(key)
                        || self.permission(key) == Some(true);
                    let went = deleted.contains(&key.resource) || deleted.contains(&key.role);
                    if is_ours && !went && dropped_permissions.insert(key) {
                        self.progress
                            .plan
                            .changes
                            .push(Event::PermissionRemoved { key: key.clone() });
                    }
                }
            }
        }
        for key in self.ending_folder_permits(&policies, &deleted) {
            let is_gone = deleted.contains(&key.role) || dropped_permissions.contains(&key);
            if !is_gone && !self.progress.removed.has_permission(&key) {
                self.progress.removed.permissions.insert(key.clone());
                self.progress.plan.changes.push(Event::PermissionRemoved { key });
            }
        }
        self.progress.plan.credentials.retain(|(role, _)| !deleted.contains(role));
        self.progress.plan.public_keys.retain(|(resource, _)| !deleted.contains(resource));
        Ok(())
    }

    /// Everything that is removed together with a record, after the additions of this load.
    fn cascade_of(
        &self,
        id: &Id,
        owners: &HashMap<Id, RoleId>,
        owned: &HashMap<&RoleId, Vec<&Id>>,
        deleted: &mut HashSet<Id>,
    ) -> PlannedRemoval {
        let mut removal = PlannedRemoval::default();
        let mut take = |id: &Id, removal: &mut PlannedRemoval| {
            if deleted.insert(id.clone()) {
                removal.add(id.clone());
            }
        };
        take(id, &mut removal);
        let mut next = 0;
        while let Some(id) = removal.ids.get(next).cloned() {
            next += 1;
            if !id.kind().is_role() {
                continue;
            }
            for owned_id in owned.get(&id).into_iter().flatten() {
                take(owned_id, &mut removal);
            }
            for owned_id in self.unrecorded.owned_resources(&id) {
                // Skip what is already removed, and what this load gives to another owner.
                let is_skipped =
                    self.progress.removed.ids.contains(&owned_id) || owners.contains_key(&owned_id);
                if !is_skipped
                    && self.is_same_account(&owned_id)
                    && !removal.spares(&self.unrecorded, &owned_id)
                {
                    take(&owned_id, &mut removal);
                }
            }
            if id.kind() == ResourceKind::Policy && !self.progress.removed.ids.contains(&id) {
                let declared = self.unrecorded.declared_by(&id);
                for declared_id in declared.roles.iter().chain(&declared.resources) {
                    if !self.progress.removed.ids.contains(declared_id) {
                        take(declared_id, &mut removal);
                    }
                }
                removal.memberships.extend(
                    declared
                        .memberships
                        .into_iter()
                        .filter(|key| !self.progress.removed.has_membership(key)),
                );
                removal.permissions.extend(
                    declared
                        .permissions
                        .into_iter()
                        .filter(|key| !self.progress.removed.has_permission(key)),
                );
                removal.annotations.extend(
                    declared
                        .annotations
                        .into_iter()
                        .filter(|(id, _)| !self.progress.removed.ids.contains(id)),
                );
            }
        }
        removal
    }
}
