//! Finds the credentials for the response to a request that the log had already applied.
//!
//! A stored reply does not contain them, and the state may have newer ones that the caller must not get. The
//! history of the first attempt identifies the ones that it created.

use std::ops::ControlFlow;

use conclave_domain::access::rbac::admin_role;
use conclave_domain::model::event::Event;
use conclave_domain::model::records::{Digest, RequestId};
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::LogIndex;
use zeroize::Zeroizing;

use crate::blocking::off_runtime;
use crate::credentials::api_keys::{api_key_digest, open_api_key};
use crate::error::ApiError;
use crate::ports::{Cipher, View};
use crate::request::context::RequestContext;

/// The events of the command with this ID; none if the history no longer has them.
pub fn events_of_command(view: &View<'_>, id: &RequestId) -> Result<Vec<Event>, ApiError> {
    let mut events = Vec::new();
    let Some(stored) = view.state.stored_reply(id) else { return Ok(events) };
    let before = LogIndex(stored.index.0.saturating_sub(1));
    let read = off_runtime(|| {
        view.journal().history(before, |entry| {
            if entry.index == stored.index.0 && entry.request_id == *id {
                events = entry.events;
            }
            Ok(ControlFlow::Break(()))
        })
    });
    read.map_err(|fault| ApiError::Internal(format!("cannot read the history: {fault}")))?;
    Ok(events)
}

impl RequestContext {
    /// See [`events_of_command`].
    pub fn events_of_command(&mut self, id: &RequestId) -> Result<Vec<Event>, ApiError> {
        self.with_unauthenticated_view(|view| events_of_command(view, id))
    }

    /// The API keys that the command with this ID created, without those that are no longer valid.
    pub fn valid_api_keys_of_command(
        &mut self,
        cipher: &Cipher,
        id: &RequestId,
    ) -> Result<Vec<(RoleId, Zeroizing<String>)>, ApiError> {
        let events = self.events_of_command(id)?;
        self.with_unauthenticated_view(|view| {
            let valid = events.iter().filter_map(created_api_key).filter_map(|(role, digest)| {
                let stored = view.state.credential(&role)?;
                (stored.api_key_digest == digest)
                    .then(|| open_api_key(cipher, &role, &stored.api_key).map(|key| (role, key)))
            });
            valid.collect()
        })
    }

    /// The API key that the command with this ID created for a role. It is a conflict if that key is no longer valid.
    pub fn valid_api_key_of_command(
        &mut self,
        cipher: &Cipher,
        id: &RequestId,
        role: &RoleId,
    ) -> Result<Zeroizing<String>, ApiError> {
        let mut keys = self.valid_api_keys_of_command(cipher, id)?.into_iter();
        let key = keys.find_map(|(owner, key)| (owner == *role).then_some(key));
        key.ok_or_else(|| already_applied(&format!("the API key of {role}")))
    }

    /// The API key to return after a command that carried `fresh` has succeeded. That is `fresh`, unless the log had
    /// already applied this request with another key.
    pub async fn created_api_key(
        &mut self,
        cipher: &Cipher,
        id: &RequestId,
        role: &RoleId,
        fresh: Zeroizing<String>,
    ) -> Result<Zeroizing<String>, ApiError> {
        if !self.has_idempotency_key() {
            return Ok(fresh);
        }
        self.wait_for_index(self.log_index).await?;
        let digest = api_key_digest(fresh.as_bytes());
        let is_current = self.with_unauthenticated_view(|view| {
            Ok(view.state.credential(role).is_some_and(|stored| stored.api_key_digest == digest))
        })?;
        // A first attempt has made its change, so it succeeds even if its key was replaced at once.
        let is_fresh = |event: &Event| created_api_key(event).is_some_and(|(_, key)| key == digest);
        if is_current || self.events_of_command(id)?.iter().any(is_fresh) {
            return Ok(fresh);
        }
        self.valid_api_key_of_command(cipher, id, role)
    }
}

/// The error for a repeated request whose credential cannot be returned again.
pub fn already_applied(credential: &str) -> ApiError {
    ApiError::AlreadyApplied(format!(
        "a request with this Idempotency-Key was already applied, and {credential} that it created \
         is no longer available; to create a new one, send a different Idempotency-Key"
    ))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events create no API key")]
fn created_api_key(event: &Event) -> Option<(RoleId, Digest)> {
    match event {
        Event::CredentialCreated { role, key, .. } | Event::ApiKeyRotated { role, key } => {
            Some((role.clone(), key.digest))
        }
        Event::AccountCreated { account, admin_key, .. } => {
            Some((admin_role(account), admin_key.digest))
        }
        _ => None,
    }
}
