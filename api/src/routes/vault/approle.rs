//! The AppRole login: a role ID with a registered secret ID, or a role's login with its API key.

use axum::body::Body;
use conclave_api_core::authenticator_names::DEFAULT;
use conclave_api_core::credentials::access_token::TokenRestrictions;
use conclave_api_core::credentials::login_source::LoginSource;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_authn::{Attempt, Registry, explain_directory_error, find_secret_id};
use conclave_domain::model::secret_id::SecretIdKey;
use conclave_domain::types::id::{AccountName, RoleId};
use zeroize::Zeroizing;

use super::body::{Fields, refused};
use super::caller::is_for_now;
use super::new_token;
use crate::routes::authn::authenticate::{authenticate_attempt, record_refusal};
use crate::routes::authn::{
    attempted_role, authn_event, check_failure_limit, set_audit_user_if_known,
};

pub(super) async fn login(
    call: &mut RequestContext,
    logins: &Registry,
    account: AccountName,
    path: String,
    fields: &Fields,
) -> Result<ApiResponse, ApiError> {
    let (Some(role_id), Some(secret_id)) = (fields.text("role_id"), fields.text("secret_id"))
    else {
        return Err(refused("missing role_id or secret_id"));
    };
    let registered = call.with_unauthenticated_view(|view| {
        Ok(find_secret_id(view.state, &account, &role_id, &secret_id, &path))
    })?;
    let attempt = Attempt {
        authenticator: DEFAULT.to_owned(),
        service: None,
        account: Some(account),
        login: Some(role_id.to_string()),
    };
    let outcome = if let Some(key) = &registered {
        let credential = Credential::SecretId { key: key.clone(), path };
        verify_secret_id(call, logins, &attempt, key, &credential).await
    } else {
        let api_key = Zeroizing::new(secret_id.as_bytes().to_vec());
        call.body = Some(Body::from(into_wiped_bytes(api_key)));
        authenticate_attempt(call, logins, &attempt).await
    };
    let role = outcome.map_err(explain_directory_error).map_err(|error| {
        if is_for_now(&error) { error } else { refused("invalid role or secret ID") }
    })?;
    let restrictions = TokenRestrictions {
        secret_id: registered.map(|key| key.accessor),
        source: Some(&LoginSource::Key),
        ..TokenRestrictions::default()
    };
    new_token::issue_for_login(call, &role, restrictions).await
}

async fn verify_secret_id(
    call: &mut RequestContext,
    logins: &Registry,
    attempt: &Attempt,
    key: &SecretIdKey,
    credential: &Credential,
) -> Result<RoleId, ApiError> {
    let host = key.host.to_string();
    let verbs = ("authenticated", "authenticate");
    let mut event = authn_event("authenticate", DEFAULT, None, &host, verbs);
    event.subject.push(("accessor".into(), key.accessor.to_string()));
    call.audit_events.push(event);
    set_audit_user_if_known(call, &host);
    // Wrong secret IDs are counted under this name, too, so the limit also stops a correct guess.
    let role_id = attempt.login.as_deref().unwrap_or_default();
    let failure_key = attempted_role(attempt.account.as_ref(), role_id);
    check_failure_limit(call, &failure_key)?;
    match logins.verifier.verify(call, credential).await {
        Ok((caller, _)) => Ok(caller.role.clone()),
        Err(denied) => Err(record_refusal(call, attempt, &failure_key, denied)),
    }
}
