//! Tells which rows of a part an event may have changed. An event that is not known to be harmless affects everything,
//! so a new kind of revocation reaches edges without a change here.

use super::part::{Part, settings_of};
use crate::access::rbac::is_allowed;
use crate::model::event::Event;
use crate::model::kv::KvPath;
use crate::model::records::PermissionKey;
use crate::model::secret_id::NewSecretIds;
use crate::state::State;
use crate::types::id::{ResourceId, ResourceKind};

/// What an event may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impact<'a> {
    /// No row of the part.
    Nothing,
    /// The versions of a variable, and those of its path.
    Variable(&'a ResourceId),
    /// The part itself.
    Everything,
}

impl Part {
    /// The part must be from before the event. `state` may be from any time after it.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the default is the safe one")]
    pub fn impact<'a>(&self, state: &State, event: &'a Event) -> Impact<'a> {
        match event {
            Event::SecretVersionAdded { resource, .. } | Event::SecretRotated { resource, .. } => {
                if self.has_variable(resource) {
                    Impact::Variable(resource)
                } else {
                    Impact::Nothing
                }
            }
            Event::ResourceAdded { resource, .. }
            | Event::AnnotationSet { resource, .. }
            | Event::PermissionAdded { key: PermissionKey { resource, .. }, .. }
                if self.is_unrelated(state, resource) =>
            {
                Impact::Nothing
            }
            Event::ApiKeyRotated { role, .. }
            | Event::RestrictionChanged { role, .. }
            | Event::PasswordChanged { role, .. }
            | Event::Factor(role, _)
            | Event::BindingChanged { role, .. }
            | Event::SecretIdsAdded(NewSecretIds { host: role, .. })
                if *role != self.edge && !self.hosts.contains(role) =>
            {
                Impact::Nothing
            }
            Event::EdgeChanged { host, .. } if *host != self.edge => Impact::Nothing,
            // A load has an event for each of its changes.
            Event::PolicyLoaded { .. }
            | Event::ServiceCa(_)
            | Event::HostFactoryTokensIssued { .. }
            | Event::HostFactoryTokenRevoked { .. }
            | Event::HostFactoryTokensExpired { .. } => Impact::Nothing,
            _ => Impact::Everything,
        }
    }

    /// Whether a record is a variable that neither is in the part nor shares a path with one that is.
    fn is_unrelated(&self, state: &State, id: &ResourceId) -> bool {
        id.kind() == ResourceKind::Variable
            && !self.has_variable(id)
            && KvPath::of(id).is_none_or(|(path, _)| !self.paths.contains_key(&path))
            && !self.services.iter().flat_map(settings_of).any(|setting| setting == *id)
            && !is_allowed(state, &self.edge, "execute", id)
    }
}
