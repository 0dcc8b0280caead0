//! Finds the rows that depend on a role or resource.
//!
//! Removals cascade, and the effects list every deleted row:
//! - removing a role or resource also removes the other record with the same id, and everything
//!   that refers to either: memberships and permissions on both sides, annotations, all versions of
//!   the secret, credentials, secret IDs, policy versions (its own, and those it loaded), host factory
//!   tokens, and the setting of an authenticator;
//! - removing a role removes the resources that it owns in its account; those in other accounts get their
//!   default owner, so an account survives the role that created it, and undeclared keys pass to their KV mount;
//! - removing a policy removes the rows that it declared, and the issuer of dynamic secrets that it
//!   stands for.

use std::collections::{BTreeMap, BTreeSet};

use crate::access::rbac::admin_role;
use crate::model::derived::Source;
use crate::model::effect::RowKey;
use crate::model::feature_level;
use crate::model::issuer::issuer_key;
use crate::rules::kv;
use crate::state::State;
use crate::types::id::{AccountName, ResourceId, ResourceKind, RoleId};

/// Everything that is removed together with a role or resource.
pub(crate) struct CascadingRemoval<'a> {
    state: &'a State,
    /// Sorted, so that the effects do not depend on the order in memory.
    pub(crate) keys: BTreeSet<RowKey>,
    visited: BTreeSet<ResourceId>,
    pending: Vec<ResourceId>,
    /// The account that is deleted as a whole.
    account: Option<&'a AccountName>,
    /// Records of other accounts whose owner is removed. They stay, and get their default owner.
    pub(crate) orphans: BTreeSet<ResourceId>,
    /// KV keys whose owner is removed, each with the mount that it passes to.
    pub(crate) heirs: BTreeMap<ResourceId, ResourceId>,
}

impl<'a> CascadingRemoval<'a> {
    pub(crate) fn collect(
        state: &'a State,
        ids: impl IntoIterator<Item = ResourceId>,
        account: Option<&'a AccountName>,
    ) -> Self {
        let mut removal = Self {
            state,
            keys: BTreeSet::new(),
            visited: BTreeSet::new(),
            pending: Vec::new(),
            account,
            orphans: BTreeSet::new(),
            heirs: BTreeMap::new(),
        };
        for id in ids {
            removal.enqueue(id);
        }
        while let Some(id) = removal.pending.pop() {
            removal.collect_role(&id);
            removal.collect_resource(&id);
            removal.collect_declared(&id);
        }
        for (key, mount) in std::mem::take(&mut removal.heirs) {
            if removal.visited.contains(&key) || removal.visited.contains(&mount) {
                removal.collect_resource(&key);
            } else {
                removal.heirs.insert(key, mount);
            }
        }
        removal
    }

    fn enqueue(&mut self, id: ResourceId) {
        if self.visited.insert(id.clone()) {
            self.pending.push(id);
        }
    }

    fn collect_role(&mut self, id: &RoleId) {
        let state = self.state;
        if state.role(id).is_some() {
            self.keys.insert(RowKey::Role(id.clone()));
        }
        let has_credential = state.credential(id).is_some();
        if has_credential {
            self.keys.insert(RowKey::Credential(id.clone()));
        }
        // An undo has already deleted the credential.
        if has_credential || state.feature_level() >= feature_level::SECRET_IDS_END_WITH_HOST {
            self.keys.extend(state.secret_id_keys(id));
        }
        let memberships = state.members(id).into_iter().chain(state.memberships(id));
        self.keys.extend(memberships.map(|(key, _)| RowKey::Membership(key)));
        let permissions = state.permissions_of_role(id).into_iter();
        self.keys.extend(permissions.map(|(key, _)| RowKey::Permission(key)));
        let loaded = state.policy_versions_loaded_by(id).into_iter();
        self.keys.extend(loaded.map(|(policy, version)| RowKey::PolicyVersion(policy, version)));
        self.keys.extend(state.acme_keys(id, Source::Role));
        for owned in state.owned_resources(id) {
            let is_elsewhere =
                owned.account() != id.account() && Some(owned.account()) != self.account;
            let is_kept = state.feature_level() >= feature_level::REVOCATION
                || owned == admin_role(owned.account());
            if is_elsewhere && is_kept {
                self.orphans.insert(owned);
            } else if let Some(mount) = kv::heir(state, &owned) {
                self.heirs.insert(owned, mount);
            } else {
                self.enqueue(owned);
            }
        }
    }

    fn collect_resource(&mut self, id: &ResourceId) {
        let state = self.state;
        if state.resource(id).is_some() {
            self.keys.insert(RowKey::Resource(id.clone()));
        }
        let permissions = state.permissions(id).into_iter();
        self.keys.extend(permissions.map(|(key, _)| RowKey::Permission(key)));
        let annotations = state.annotations(id);
        self.keys
            .extend(annotations.map(|(name, _)| RowKey::Annotation(id.clone(), name.to_owned())));
        for version in state.secret(id).into_iter().flat_map(|secret| secret.versions.keys()) {
            self.keys.insert(RowKey::SecretVersion(id.clone(), *version));
            self.keys.insert(RowKey::SecretValue(id.clone(), *version));
        }
        let tokens = state.host_factory_tokens(id);
        self.keys.extend(tokens.map(|(digest, _)| RowKey::HostFactoryToken(*digest)));
        self.keys.extend(state.setting_keys(id));
        // When a whole account is deleted, its issuers are removed separately.
        if state.feature_level() >= feature_level::ISSUERS_DELETED_WITH_POLICIES
            && self.account.is_none()
        {
            let issuer = issuer_key(id).filter(|key| state.issuer(key).is_some());
            self.keys.extend(issuer.map(RowKey::Issuer));
        }
        let texts = state.policy_versions(id).into_iter().flat_map(BTreeMap::keys);
        self.keys.extend(texts.map(|version| RowKey::PolicyVersion(id.clone(), *version)));
    }

    fn collect_declared(&mut self, id: &ResourceId) {
        if id.kind() != ResourceKind::Policy {
            return;
        }
        let declared = self.state.declared_by(id);
        self.keys.extend(declared.memberships.into_iter().map(RowKey::Membership));
        self.keys.extend(declared.permissions.into_iter().map(RowKey::Permission));
        let annotations = declared.annotations.into_iter();
        self.keys.extend(annotations.map(|(id, name)| RowKey::Annotation(id, name)));
        for id in declared.roles.into_iter().chain(declared.resources) {
            self.enqueue(id);
        }
    }
}
