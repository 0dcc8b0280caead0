//! The default authenticator: the request body is the role's API key, or a session key.

use std::sync::Arc;

use conclave_api_core::authenticator_names::DEFAULT;
use conclave_api_core::console::session::Session;
use conclave_api_core::console::session_key::{self, KEY_BYTES_MAX};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_types::authn::SESSION_KEY_PREFIX;
use conclave_domain::model::pki::acme::records::SpentId;
use conclave_domain::types::id::RoleId;
use futures::future::BoxFuture;

use super::attempt::{Attempt, AuthnOutcome, Denied};
use super::authenticator::Authenticator;
use super::verifier::Verifier;

/// An extension of the requests whose handler ties its token to a [`SessionKeyLogin`]. For any other, a session key is
/// a wrong API key, so it cannot be exchanged for a credential that outlasts it.
#[derive(Debug, Clone, Copy)]
pub struct AcceptsSessionKeys;

/// An extension of the requests that have logged in with a session key.
#[derive(Debug, Clone)]
pub struct SessionKeyLogin {
    /// The ID under which the log records the key's revocation.
    pub revocation_id: SpentId,
    /// When the key expires, in seconds.
    pub expires_at: i64,
}

pub(crate) struct ApiKeyAuthenticator(pub(super) Arc<Verifier>);

impl Authenticator for ApiKeyAuthenticator {
    fn name(&self) -> &'static str {
        DEFAULT
    }

    fn authenticate<'a>(
        &'a self,
        call: &'a mut RequestContext,
        attempt: &'a Attempt,
    ) -> BoxFuture<'a, AuthnOutcome> {
        Box::pin(authenticate(&self.0, call, attempt))
    }
}

async fn authenticate(
    verifier: &Verifier,
    call: &mut RequestContext,
    attempt: &Attempt,
) -> AuthnOutcome {
    if attempt.authenticator != DEFAULT || attempt.service.is_some() {
        return AuthnOutcome::NotHandled;
    }
    check(verifier, call, attempt).await.into()
}

async fn check(
    verifier: &Verifier,
    call: &mut RequestContext,
    attempt: &Attempt,
) -> Result<RoleId, Denied> {
    let key = match call.take_body(KEY_BYTES_MAX).await {
        Ok(key) => key,
        // A body that is too large for a key is a wrong key.
        Err(ApiError::BodyTooLarge { .. }) => return Err(Denied::new(INVALID_CREDENTIALS)),
        Err(refusal) => return Err(refusal.into()),
    };
    let (Some(account), Some(login)) = (attempt.account.clone(), attempt.login.clone()) else {
        return Err(Denied::new(INVALID_CREDENTIALS));
    };
    if let Some(session) = session_of(call, &key)?
        && RoleId::from_login(&account, &login).is_ok_and(|role| role.to_text() == session.role)
    {
        return check_session_key(verifier, call, session).await;
    }
    let (caller, _) = verifier.verify(call, &Credential::ApiKey { account, login, key }).await?;
    Ok(caller.role.clone())
}

/// The session of a session key, if the request accepts one.
pub(super) fn session_of(call: &RequestContext, key: &[u8]) -> Result<Option<Session>, ApiError> {
    if call.extensions.get::<AcceptsSessionKeys>().is_none()
        || !key.starts_with(SESSION_KEY_PREFIX.as_bytes())
    {
        return Ok(None);
    }
    Ok(session_key::parse(&*call.services.cipher()?, key))
}

pub(super) async fn check_session_key(
    verifier: &Verifier,
    call: &mut RequestContext,
    session: Session,
) -> Result<RoleId, Denied> {
    let (caller, _) = verifier.verify(call, &Credential::SessionKey(session)).await?;
    let revocation_id =
        caller.revocation_id.clone().ok_or_else(|| Denied::new(INVALID_CREDENTIALS))?;
    call.extensions.insert(SessionKeyLogin { revocation_id, expires_at: caller.expires_at });
    call.token_groups.clone_from(&caller.groups);
    call.has_second_factor = caller.has_second_factor;
    Ok(caller.role.clone())
}

const INVALID_CREDENTIALS: &str = "CONJ00002E Invalid credentials";
