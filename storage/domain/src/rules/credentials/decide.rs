//! Decides changes of API keys and passwords.

use crate::access::rbac::is_allowed;
use crate::model::command::{Actor, Proof};
use crate::model::event::Event;
use crate::model::outcome::{Rejection, reason};
use crate::model::records::{Credential, Digest, NewApiKey};
use crate::rules::context::{Decision, DecisionContext, done, forbidden, not_found, single_event};
use crate::state::State;
use crate::types::id::{ResourceKind, RoleId};

impl State {
    /// Whether a role has the API key that was created with it, and has not been given a password or a second factor,
    /// or been disabled by an administrator.
    pub fn has_initial_credentials(&self, role: &RoleId) -> bool {
        self.credential(role).zip(self.resource(role)).is_some_and(|(credential, record)| {
            credential.rotated_at == record.created_at
                && credential.password_hash.is_none()
                && credential.factors.is_none()
                && !credential.disabled
        })
    }
}

impl DecisionContext<'_> {
    pub(crate) fn rotate_api_key(&self, role: &RoleId, key: &NewApiKey, proof: &Proof) -> Decision {
        if self.state.role(role).is_none() {
            return Err(not_found(role));
        }
        match proof {
            Proof::Credentials(digest) => {
                self.verify_credentials(role, *digest)?;
            }
            Proof::Token => self.authorize_rotation(role)?,
        }
        single_event(Event::ApiKeyRotated { role: role.clone(), key: key.clone() })
    }

    /// Only the first key can be replaced, and each key is imported once. Otherwise a repeated import would restore a
    /// key that a rotation or a deletion has revoked.
    pub(crate) fn import_api_key(&self, role: &RoleId, key: &NewApiKey) -> Decision {
        self.authorize_rotation(role)?;
        if self.credential(role)?.api_key_digest == key.digest {
            return Ok(done(Vec::new()));
        }
        if self.state.was_key_imported(role, key.digest) {
            return Err(Rejection::Invalid(reason::key_imported_before(role)));
        }
        if !self.state.has_initial_credentials(role) {
            return Err(Rejection::Invalid(reason::credentials_changed(role)));
        }
        single_event(Event::ApiKeyRotated { role: role.clone(), key: key.clone() })
    }

    /// With an access token a role may not rotate its own key, only that of another role on which
    /// it has `update`.
    fn authorize_rotation(&self, role: &RoleId) -> Result<(), Rejection> {
        if matches!(self.actor, Actor::Role(actor) if actor == role) {
            return Err(Rejection::Unauthenticated);
        }
        self.authorize("update", role)?;
        if role.kind().has_credentials() {
            return Ok(());
        }
        match self.actor {
            // For compatibility with Conjur: a client that can read the role gets "forbidden".
            Actor::Role(actor) if is_allowed(self.state, self.subject(actor), "read", role) => {
                Err(forbidden(actor, "update", role))
            }
            Actor::Role(_) | Actor::Node => Err(Rejection::NoCredentials { role: role.clone() }),
        }
    }

    pub(crate) fn change_password(
        &self,
        role: &RoleId,
        password_hash: &str,
        proof: &Proof,
    ) -> Decision {
        match (proof, self.actor) {
            (Proof::Credentials(digest), _) => {
                self.verify_credentials(role, *digest)?;
            }
            (Proof::Token, Actor::Node) => {
                self.credential(role)?;
            }
            (Proof::Token, Actor::Role(_)) => return Err(Rejection::Unauthenticated),
        }
        if role.kind() != ResourceKind::User {
            return Err(Rejection::Invalid(reason::not_a_user(role)));
        }
        let password_hash = password_hash.to_owned();
        single_event(Event::PasswordChanged { role: role.clone(), password_hash })
    }

    /// Checks that the actor is `role` and that its API key has not changed since it was verified.
    fn verify_credentials(&self, role: &RoleId, digest: Digest) -> Result<(), Rejection> {
        if *self.actor != Actor::Role(role.clone()) {
            return Err(Rejection::Unauthenticated);
        }
        let is_current = self.credential(role)?.api_key_digest == digest;
        if is_current { Ok(()) } else { Err(Rejection::Unauthenticated) }
    }

    fn credential(&self, role: &RoleId) -> Result<&Credential, Rejection> {
        let credential = self.state.credential(role);
        credential.ok_or_else(|| Rejection::NoCredentials { role: role.clone() })
    }
}
