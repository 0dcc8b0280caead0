//! Decides the commands that set and rotate the values of variables.

use std::collections::BTreeMap;

use crate::access::governance::governs_account;
use crate::model::event::Event;
use crate::model::outcome::{Outcome, Rejection, reason};
use crate::model::records::{Fingerprint, RotatedValue, Sealed, Version};
use crate::rules::context::{Decision, DecisionContext, not_found, single_event};
use crate::rules::keys::ensure_current_key;
use crate::types::id::{ResourceId, ResourceKind};
use crate::types::time::Timestamp;

impl DecisionContext<'_> {
    pub(crate) fn set_secret(
        &self,
        resource: &ResourceId,
        requested: Option<Version>,
        value: &Sealed,
        fingerprint: Fingerprint,
    ) -> Decision {
        self.authorize("update", resource)?;
        if !matches!(resource.kind(), ResourceKind::Variable | ResourceKind::PublicKey) {
            return Err(Rejection::Invalid(reason::cannot_hold_secret(resource)));
        }
        let (next, same) = self.state.next_secret_version(resource, fingerprint);
        // By storing a delegate's setting again, an administrator takes the authenticator back.
        let is_taken_back = same
            && requested.is_none()
            && self.state.credential_issuers(resource).next().is_some()
            && self
                .caller()
                .is_some_and(|actor| governs_account(self.state, actor, resource.account()));
        let version = requested.unwrap_or(if is_taken_back { Version(next.0 + 1) } else { next });
        if version < next {
            return Err(Rejection::Invalid(reason::version_not_greater(version.0, resource)));
        }
        if same && version == next {
            return Ok((Vec::new(), Outcome::SecretSet { version, added: false }));
        }
        let event = Event::SecretVersionAdded {
            resource: resource.clone(),
            version,
            fingerprint,
            value: Some(value.clone()),
        };
        Ok((vec![event], Outcome::SecretSet { version, added: true }))
    }

    /// Only nodes rotate secrets. A value that was set by hand in the meantime is kept.
    pub(crate) fn rotate_secret(
        &self,
        resource: &ResourceId,
        after: Version,
        value: &Sealed,
        fingerprint: Fingerprint,
        expires_at: Option<Timestamp>,
    ) -> Decision {
        self.require_node("rotate a secret")?;
        ensure_current_key(self.state, value)?;
        if resource.kind() != ResourceKind::Variable {
            return Err(Rejection::Invalid(reason::not_a_variable(resource)));
        }
        let secret = self.state.secret(resource).ok_or_else(|| not_found(resource))?;
        let current = secret.versions.last_key_value().map(|(version, _)| *version);
        if current != Some(after) {
            return Err(Rejection::Invalid(reason::set_during_rotation(resource)));
        }
        let (version, _) = self.state.next_secret_version(resource, fingerprint);
        if version == after {
            return Err(Rejection::Invalid(reason::value_unchanged(resource)));
        }
        let (resource, value) = (resource.clone(), Some(value.clone()));
        let event = match expires_at {
            Some(expires_at) => {
                Event::SecretRotated { resource, version, fingerprint, value, expires_at }
            }
            None => Event::SecretVersionAdded { resource, version, fingerprint, value },
        };
        Ok((vec![event], Outcome::SecretSet { version, added: true }))
    }

    pub(crate) fn rotate_secrets(&self, values: &BTreeMap<ResourceId, RotatedValue>) -> Decision {
        let mut events = Vec::new();
        for (id, RotatedValue { expected_version, value, expires_at }) in values {
            let (rotated, _) = self.rotate_secret(
                id,
                *expected_version,
                &value.sealed,
                value.fingerprint,
                *expires_at,
            )?;
            events.extend(rotated);
        }
        Ok((events, Outcome::Done))
    }

    /// It has no event, because the audit trail has the failure.
    pub(crate) fn record_rejected_rotation(&self, variable: &ResourceId) -> Decision {
        self.require_node("rotate a secret")?;
        self.state.secret(variable).ok_or_else(|| not_found(variable))?;
        Ok((Vec::new(), Outcome::Done))
    }

    pub(crate) fn expire_secret(&self, resource: &ResourceId) -> Decision {
        self.authorize("update", resource)?;
        if resource.kind() != ResourceKind::Variable {
            return Err(Rejection::Invalid(reason::not_a_variable(resource)));
        }
        single_event(Event::SecretExpired { resource: resource.clone() })
    }
}
