//! The writes for the records and grants of a policy, and for its versions.

use std::collections::BTreeMap;

use super::removal::CascadingRemoval;
use crate::access::rbac::default_owner;
use crate::model::effect::{Effect, Row, RowKey};
use crate::model::records::{
    Annotation, AuthenticatorConfig, Issuer, IssuerKey, Membership, MembershipKey,
    POLICY_VERSIONS_KEPT, Permission, PermissionKey, PolicyVersion, Resource, Role, Sealed,
};
use crate::rules::writer::EffectWriter;
use crate::state::State;
use crate::types::id::{ResourceId, RoleId};
use crate::types::time::{LogIndex, Timestamp};

impl EffectWriter<'_> {
    pub(crate) fn role_added(&mut self, role: &RoleId, policy: Option<&ResourceId>) {
        let record = Role { created_at: self.at, policy: policy.cloned() };
        self.put(Row::Role(role.clone(), record));
        if let Some(resource) = self.state.resource(role) {
            self.ownership_added(role, &resource.owner, resource.policy.as_ref());
        }
    }

    pub(crate) fn resource_added(
        &mut self,
        resource: &ResourceId,
        owner: &RoleId,
        policy: Option<&ResourceId>,
    ) {
        self.put_resource(resource, owner, policy, self.state.role(resource).is_some());
    }

    pub(crate) fn put_resource(
        &mut self,
        resource: &ResourceId,
        owner: &RoleId,
        policy: Option<&ResourceId>,
        has_role: bool,
    ) {
        self.ownership_removed(resource, owner);
        let record =
            Resource { owner: owner.clone(), created_at: self.at, policy: policy.cloned() };
        self.put(Row::Resource(resource.clone(), record));
        if has_role {
            self.ownership_added(resource, owner, policy);
        }
    }

    pub(crate) fn owner_changed(&mut self, resource: &ResourceId, owner: &RoleId) {
        let Some(before) = self.state.resource(resource) else { return };
        self.ownership_removed(resource, owner);
        let record = Resource { owner: owner.clone(), ..before.clone() };
        self.put(Row::Resource(resource.clone(), record));
        if self.state.role(resource).is_some() {
            self.ownership_added(resource, owner, before.policy.as_ref());
        }
    }

    /// The owner of a role is its member. A role that owns itself needs no row.
    fn ownership_added(&mut self, role: &RoleId, owner: &RoleId, policy: Option<&ResourceId>) {
        if role != owner {
            let key = ownership(role, owner);
            let record = Membership { admin_option: true, policy: policy.cloned() };
            self.put(Row::Membership(key, record));
        }
    }

    fn ownership_removed(&mut self, resource: &ResourceId, new_owner: &RoleId) {
        if let Some(before) = self.state.resource(resource).filter(|one| one.owner != *new_owner) {
            let key = ownership(resource, &before.owner);
            if self.state.membership(&key).is_some() {
                self.delete(RowKey::Membership(key));
            }
        }
    }

    pub(crate) fn membership_added(
        &mut self,
        key: &MembershipKey,
        admin_option: bool,
        policy: Option<&ResourceId>,
    ) {
        let record = Membership { admin_option, policy: policy.cloned() };
        self.put(Row::Membership(key.clone(), record));
    }

    pub(crate) fn permission_added(&mut self, key: &PermissionKey, policy: Option<&ResourceId>) {
        self.put(Row::Permission(key.clone(), Permission { policy: policy.cloned() }));
    }

    pub(crate) fn annotation_set(
        &mut self,
        resource: &ResourceId,
        name: &str,
        annotation: &Annotation,
    ) {
        self.forget_rejected_rotation(resource);
        self.put(Row::Annotation(resource.clone(), name.to_owned(), annotation.clone()));
    }

    pub(crate) fn annotation_removed(&mut self, resource: &ResourceId, name: &str) {
        self.forget_rejected_rotation(resource);
        self.delete(RowKey::Annotation(resource.clone(), name.to_owned()));
    }

    pub(crate) fn policy_loaded(
        &mut self,
        policy: &ResourceId,
        version: u32,
        role: &RoleId,
        client_ip: &str,
        text: &str,
        text_sha256: &str,
    ) {
        let record = PolicyVersion {
            role: role.clone(),
            created_at: self.at,
            finished_at: self.at,
            client_ip: client_ip.to_owned(),
            policy_text: text.to_owned(),
            policy_sha256: text_sha256.to_owned(),
        };
        // If a load deletes the role that loads it, no version is kept.
        if self.state.role(role).is_some() {
            self.store_policy_version(policy, version, record);
        }
    }

    /// Stores a policy version, unless the load has deleted its own policy.
    fn store_policy_version(&mut self, policy: &ResourceId, version: u32, record: PolicyVersion) {
        if self.state.resource(policy).is_none() {
            return;
        }
        let empty = BTreeMap::new();
        let versions = self.state.policy_versions(policy).unwrap_or(&empty);
        let surplus = (versions.len() + 1).saturating_sub(POLICY_VERSIONS_KEPT);
        for old in versions.keys().take(surplus) {
            self.delete(RowKey::PolicyVersion(policy.clone(), *old));
        }
        self.put(Row::PolicyVersion(policy.clone(), version, record));
    }

    pub(crate) fn authenticator_toggled(&mut self, webservice: &ResourceId, enabled: bool) {
        let config = AuthenticatorConfig { enabled };
        self.put(Row::AuthenticatorConfig(webservice.clone(), config));
    }

    pub(crate) fn issuer_set(
        &mut self,
        key: &IssuerKey,
        kind: &str,
        max_ttl: u32,
        data: Option<&Sealed>,
    ) {
        let before = self.state.issuer(key);
        let data = data.cloned().or_else(|| before.map(|before| before.data.clone()));
        let record = Issuer {
            kind: kind.to_owned(),
            max_ttl,
            data: data.unwrap_or(Sealed(Vec::new())),
            created_at: before.map_or(self.at, |before| before.created_at),
            modified_at: self.at,
        };
        self.put(Row::Issuer(key.clone(), record));
    }

    pub(crate) fn remove(&mut self, id: &ResourceId) {
        self.apply_removal(CascadingRemoval::collect(self.state, [id.clone()], None));
    }

    pub(crate) fn apply_removal(&mut self, removal: CascadingRemoval<'_>) {
        self.extend(removal.keys.into_iter().map(Effect::Delete));
        for (key, mount) in &removal.heirs {
            self.owner_changed(key, mount);
        }
        for id in removal.orphans {
            if let Some(before) = self.state.resource(&id) {
                let owner = default_owner(&id, before);
                self.put(Row::Resource(
                    id.clone(),
                    Resource { owner: owner.clone(), ..before.clone() },
                ));
                if self.state.role(&id).is_some() {
                    self.ownership_added(&id, &owner, before.policy.as_ref());
                }
            }
        }
    }
}

/// The writes that remove these records and everything that depends on them.
pub(crate) fn removal_effects(state: &State, ids: impl Iterator<Item = ResourceId>) -> Vec<Effect> {
    let mut writer =
        EffectWriter { state, index: LogIndex(0), at: Timestamp(0), effects: Vec::new() };
    writer.apply_removal(CascadingRemoval::collect(state, ids, None));
    writer.effects
}

fn ownership(role: &RoleId, owner: &RoleId) -> MembershipKey {
    MembershipKey { role: role.clone(), member: owner.clone(), ownership: true }
}
