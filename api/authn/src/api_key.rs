//! The default authenticator: the request body is the role's API key.

use std::sync::Arc;

use conclave_api_core::authenticator_names::DEFAULT;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_domain::id::RoleId;
use futures::future::BoxFuture;

use super::attempt::{Attempt, AuthnOutcome, Denied};
use super::authenticator::Authenticator;
use super::verifier::Verifier;

/// Largest body that is read, in bytes; a key has about 56.
const KEY_BYTES_MAX: usize = 1024;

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
    let (caller, _) = verifier.verify(call, &Credential::ApiKey { account, login, key }).await?;
    Ok(caller.role.clone())
}

const INVALID_CREDENTIALS: &str = "CONJ00002E Invalid credentials";
