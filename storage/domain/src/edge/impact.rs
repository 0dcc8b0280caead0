//! Tells which rows of a part an event may have changed. An event that is not known to be harmless affects everything,
//! so a new kind of revocation reaches edges without a change here.

use super::part::Part;
use crate::access::rbac::{is_allowed, root_policy};
use crate::model::event::Event;
use crate::model::journal::JournalEvent;
use crate::model::kv::KvPath;
use crate::model::secret_id::{NewSecretIds, SecretIdKey};
use crate::state::State;
use crate::types::id::{Id, ResourceId, ResourceKind, RoleId};

/// What an event may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impact<'a> {
    /// No row of the part.
    Nothing,
    /// The versions of a variable, and those of its path.
    Variable(&'a ResourceId),
    /// The credentials of a host.
    Host(&'a RoleId),
    /// The part itself.
    Everything,
}

impl Part {
    /// The part must be from before the event. `state` may be from any time after it. The records and grants that a
    /// deletion has cascaded to must have events of their own.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the default is the safe one")]
    pub fn impact<'a>(&self, state: &State, event: &'a Event) -> Impact<'a> {
        let is_relevant = match event {
            Event::SecretVersionAdded { resource, .. }
            | Event::SecretRotated { resource, .. }
            | Event::SecretExpired { resource } => {
                let has_it = self.has_variable(resource);
                return if has_it { Impact::Variable(resource) } else { Impact::Nothing };
            }
            Event::ApiKeyRotated { role, .. }
            | Event::RestrictionChanged { role, .. }
            | Event::SecretIdRevoked(SecretIdKey { host: role, .. })
            | Event::SecretIdsAdded(NewSecretIds { host: role, .. })
                if self.hosts.contains(role) && !shares_a_secret_id(state, event) =>
            {
                return Impact::Host(role);
            }
            Event::EdgeChanged { host, .. } => *host == self.edge,
            // A load has an event for each of its changes.
            Event::PolicyLoaded { .. }
            | Event::ServiceCa(_)
            | Event::HostFactoryTokensIssued { .. }
            | Event::HostFactoryTokenUsed { .. }
            | Event::HostFactoryTokenRevoked { .. }
            | Event::HostFactoryTokensExpired { .. } => false,
            _ if self.has_owners => true,
            Event::SecretIdsAdded(_) => shares_a_secret_id(state, event),
            // The annotations that a policy has declared go with it.
            Event::ResourceRemoved { resource } if resource.kind() == ResourceKind::Policy => true,
            // The membership of an owner has no event.
            Event::ResourceAdded { resource, owner, .. }
            | Event::OwnerChanged { resource, owner } => {
                self.held.contains(owner) || self.depends_on(state, resource)
            }
            Event::RoleAdded { role: id, .. }
            | Event::RoleRemoved { role: id }
            | Event::ResourceRemoved { resource: id }
            | Event::AnnotationSet { resource: id, .. }
            | Event::AnnotationRemoved { resource: id, .. }
            | Event::CredentialCreated { role: id, .. }
            | Event::ApiKeyRotated { role: id, .. }
            | Event::RestrictionChanged { role: id, .. }
            | Event::PasswordChanged { role: id, .. }
            | Event::SecretIdRevoked(SecretIdKey { host: id, .. })
            | Event::UserDisabled { role: id, .. }
            | Event::Factor(id, _)
            | Event::BindingChanged { role: id, .. }
            | Event::HoldLifted { role: id, .. }
            | Event::Journal(
                JournalEvent::Restored(id, _)
                | JournalEvent::Destroyed(id, _)
                | JournalEvent::DeletedDestroyed(id, _)
                | JournalEvent::AvailabilityChanged(id, ..),
            ) => self.depends_on(state, id),
            Event::MembershipAdded { key, .. } | Event::MembershipRemoved { key } => {
                self.held.contains(&key.member)
            }
            Event::Access(change) => self.held.contains(&change.request.terms.key.member),
            Event::PermissionAdded { key, .. } | Event::PermissionRemoved { key } => {
                self.held.contains(&key.role)
                    && (key.resource.kind() != ResourceKind::Variable
                        || self.depends_on(state, &key.resource))
            }
            _ => true,
        };
        if is_relevant { Impact::Everything } else { Impact::Nothing }
    }

    /// Whether a record is in the part, has entered it, or has a bearing on one of its rows.
    fn depends_on(&self, state: &State, id: &Id) -> bool {
        if [&self.held, &self.served, &self.related].iter().any(|set| set.contains(id)) {
            return true;
        }
        if id.account() != self.edge.account() {
            return false;
        }
        let (kind, name) = (id.kind(), id.identifier());
        if self.services.iter().any(|service| name.starts_with(service.identifier())) {
            true
        } else if kind == ResourceKind::Variable {
            self.secrets.contains(id)
                || KvPath::of(id).is_some_and(|(path, _)| self.paths.contains_key(&path))
                || is_allowed(state, &self.edge, "execute", id)
        } else if kind == ResourceKind::Host {
            self.may_serve(state, id)
        } else {
            kind == ResourceKind::Folder || kind == ResourceKind::Policy && self.may_be_mount(id)
        }
    }

    fn may_serve(&self, state: &State, host: &RoleId) -> bool {
        let name = host.identifier();
        let ends = name.match_indices('/').map(|(end, _)| end).chain([name.len()]);
        let policies = ends
            .filter(|end| *end > 0)
            .map(|end| host.at_prefix(ResourceKind::Policy, &name[..end]));
        let owner = state.resource(host).map(|record| record.owner.clone());
        let mut above = policies.chain(owner).chain([root_policy(host.account())]);
        above.any(|one| self.served.contains(&one))
    }

    /// Whether a policy may lie above a secret or folder of the part, or in such a folder.
    fn may_be_mount(&self, policy: &ResourceId) -> bool {
        let name = policy.identifier();
        let next = self.secrets.range(policy.at_prefix(ResourceKind::Variable, name)..).next();
        next.is_some_and(|secret| secret.identifier().starts_with(name))
            || self
                .folders
                .iter()
                .map(Id::path)
                .any(|one| one.starts_with(name) || name.starts_with(one))
    }
}

/// Whether a new secret ID is also registered for another host, which may lose its login to the new one.
fn shares_a_secret_id(state: &State, event: &Event) -> bool {
    matches!(event, Event::SecretIdsAdded(new)
        if new.digests.iter().any(|(_, digest)| state.secret_ids().with_digest(digest).len() > 1))
}
