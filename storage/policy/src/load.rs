//! A request to load a policy text, and the plan that comes of it.

use std::collections::HashMap;

use conclave_domain::access::rbac::Subject;
use conclave_domain::model::annotation;
use conclave_domain::model::command::LoadMode;
use conclave_domain::model::event::Event;
use conclave_domain::model::precondition::{Precondition, Removals};
use conclave_domain::model::records::{Fingerprint, NewApiKey, Sealed, Version};
use conclave_domain::state::State;
use conclave_domain::types::id::{ResourceId, ResourceKind, RoleId};
use ipnet::IpNet;

use super::error::InvalidRecord;

/// A request to load a policy text.
#[derive(Debug, Clone, Copy)]
pub struct LoadRequest<'a> {
    /// The policy to load into. Ids in the text are relative to it.
    pub policy: &'a ResourceId,
    /// How to treat existing records.
    pub mode: LoadMode,
    /// The text as sent.
    pub text: &'a str,
    /// The role that loads the policy. Used only to check which issuers its dynamic secrets may
    /// name; `decide` checks the permission to load.
    pub actor: Subject<'a>,
    /// Additional rules of the operator.
    pub rules: PolicyRules,
}

/// Additional rules for policies, set by the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct PolicyRules {
    /// Users can be created only at the top level of the root policy.
    pub users_in_root_only: bool,
    /// Hosts can be created only with the annotation `authn/api-key: true`.
    pub hosts_need_api_key_annotation: bool,
    /// New and changed dynamic variables must have an existing issuer and valid annotations.
    pub dynamic_secrets: bool,
}

/// The annotation that [`PolicyRules::hosts_need_api_key_annotation`] requires.
pub(super) const API_KEY_ANNOTATION: &str = annotation::AUTHN_API_KEY;

impl PolicyRules {
    /// Why a record cannot be created.
    pub(super) fn refusal(
        self,
        id: &ResourceId,
        is_nested: bool,
        requests_api_key: impl FnOnce() -> bool,
    ) -> Option<InvalidRecord> {
        if id.kind() == ResourceKind::User && self.users_in_root_only && is_nested {
            return Some(InvalidRecord::UserOutsideRoot);
        }
        let needs_annotation =
            id.kind() == ResourceKind::Host && self.hosts_need_api_key_annotation;
        (needs_annotation && !requests_api_key())
            .then(|| InvalidRecord::HostWithoutApiKey(id.identifier().to_owned()))
    }
}

/// What a load would change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// The changes in order, without [`Event::PolicyLoaded`] and [`Event::CredentialCreated`].
    pub changes: Vec<Event>,
    /// The new users and hosts, which need an API key, in the order of `changes`, with the
    /// addresses they may authenticate from.
    pub credentials: Vec<(RoleId, Vec<IpNet>)>,
    /// Public keys in the text: the resource and its value. Each load lists them again; an
    /// unchanged value adds no version.
    pub public_keys: Vec<(ResourceId, String)>,
    /// What the plan depends on. A [`crate::Comparison`] leaves this to its caller, who may read more.
    pub based_on: Precondition,
    /// It becomes a part of the precondition.
    pub(crate) removals: Option<Removals>,
    /// Warnings for the author of the text.
    pub warnings: Vec<String>,
    /// Differences between the text and the state that an append does not apply.
    pub ignored: Vec<IgnoredChange>,
}

/// A difference that an append ignores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IgnoredChange {
    /// The owner.
    Owner(ResourceId),
    /// The value of an annotation.
    Annotation(ResourceId, String),
    /// The admin option of a membership: the role and the member.
    AdminOption(RoleId, RoleId),
    /// The addresses of a role that another policy declared.
    Restriction(RoleId),
}

impl std::fmt::Display for IgnoredChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Owner(id) => write!(f, "owner of {id}"),
            Self::Annotation(id, name) => write!(f, "annotation {name} of {id}"),
            Self::AdminOption(role, member) => write!(f, "admin option of {member} in {role}"),
            Self::Restriction(role) => write!(f, "restricted_to of {role}"),
        }
    }
}

impl Plan {
    /// Sets [`Plan::based_on`].
    pub fn set_precondition(&mut self, precondition: Precondition) {
        self.based_on = precondition.with_removals(self.removals.take());
    }

    /// Runs a check of the changes of a load into `target`. What it reads only because a deleted policy takes its
    /// annotations along is not recorded, so that the authors of that policy cannot make the plan stale.
    ///
    /// # Errors
    /// The error of `check`.
    pub fn review<T, E>(
        &self,
        state: &State,
        target: &ResourceId,
        check: impl Fn(&State, &[Event]) -> Result<T, E>,
    ) -> Result<T, E> {
        let unrecorded = state.unrecorded();
        let is_foreign = |change: &Event| {
            let Event::AnnotationRemoved { resource, name } = change else { return false };
            unrecorded
                .annotation(resource, name)
                .is_some_and(|row| row.policy.as_ref() != Some(target))
        };
        if !self.changes.iter().any(is_foreign) {
            return check(state, &self.changes);
        }
        let own: Vec<_> =
            self.changes.iter().filter(|change| !is_foreign(change)).cloned().collect();
        check(state, &own)?;
        check(&unrecorded, &self.changes)
    }

    /// Like [`Plan::into_changes`], with an [`Event::SecretVersionAdded`] for each public key at
    /// the end. `seal` is called once for each, in order. `decide` sets the version numbers and
    /// drops unchanged values.
    pub fn into_sealed_changes(
        mut self,
        keys: impl FnMut(&RoleId) -> NewApiKey,
        mut seal: impl FnMut(&ResourceId, &str) -> (Sealed, Fingerprint),
    ) -> Vec<Event> {
        let public_keys = std::mem::take(&mut self.public_keys);
        let mut changes = self.into_changes(keys);
        changes.extend(public_keys.into_iter().map(|(resource, value)| {
            let (sealed, fingerprint) = seal(&resource, &value);
            let (version, value) = (Version(1), Some(sealed));
            Event::SecretVersionAdded { resource, version, fingerprint, value }
        }));
        changes
    }

    /// The changes, with an [`Event::CredentialCreated`] after the [`Event::RoleAdded`] of each
    /// role in `credentials`. `keys` is called once for each, in order.
    pub fn into_changes(self, mut keys: impl FnMut(&RoleId) -> NewApiKey) -> Vec<Event> {
        let mut restrictions: HashMap<RoleId, Vec<IpNet>> = self.credentials.into_iter().collect();
        let mut changes = Vec::with_capacity(self.changes.len() + restrictions.len());
        for change in self.changes {
            let credential = if let Event::RoleAdded { role, .. } = &change {
                restrictions.remove(role).map(|restricted_to| Event::CredentialCreated {
                    role: role.clone(),
                    key: keys(role),
                    restricted_to,
                })
            } else {
                None
            };
            changes.push(change);
            changes.extend(credential);
        }
        changes
    }
}
