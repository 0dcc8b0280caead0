//! `PUT /authn/{account}/password`: sets a user's password, given the old one or the API key.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::console::ways::PASSWORD;
use conclave_api_core::credentials::passwords::is_strong_password;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Basis;
use conclave_api_core::request::response::ApiResponse;
use conclave_authn::{Registry, UNKNOWN_ROLE, basic_credentials};
use conclave_domain::model::command::{Actor, Command, Proof};
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{Id, ResourceKind};
use http::StatusCode;

use super::{VerifiedCredentials, attempted_role, verify_basic_auth};

/// Largest body looked at, in bytes: 128 characters at most four bytes each, and some.
const PASSWORD_BYTES_MAX: usize = 1024;
/// The error for a weak password.
const WEAK_PASSWORD: &str = "CONJ00046E The password you have chosen does not meet the complexity \
     requirements. Choose a password that includes: 12-128 characters, 2 uppercase letters, \
     2 lowercase letters, 1 digit and 1 special character";
/// The error for a token where credentials are required.
pub(super) const INSUFFICIENT_CREDENTIALS: &str = "Credential strength is insufficient";

pub(crate) async fn update(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    let who = match (basic_credentials(call), &call.principal) {
        (Some((login, _)), _) => attempted_role(Some(&account), &login),
        (None, Some(caller)) => caller.role_text.clone(),
        (None, None) => UNKNOWN_ROLE.to_owned(),
    };
    call.audit_events.push(AuditEvent {
        message_id: "password",
        operation: "change".into(),
        user: Some(who.clone()),
        subject: vec![("role".into(), who.clone())],
        success_message: format!("{who} successfully changed their password"),
        failure_message: format!("{who} failed to change their password"),
        ..AuditEvent::default()
    });
    let proven = if call.is_from_console() {
        session_credentials(call)?
    } else if let Some(caller) = &call.principal {
        let named = call.query.non_blank("role").map(|named| Id::parse(named, Some(&account)));
        let is_own = named.is_none_or(|named| named.as_ref() == Ok(&caller.role));
        let weak = ApiError::Unauthorized(INSUFFICIENT_CREDENTIALS);
        return Err(if is_own { weak } else { ApiError::UNAUTHENTICATED });
    } else {
        verify_basic_auth(call, logins, &account).await?
    };
    if let Some(named) = call.query.non_blank("role") {
        let named = Id::parse(named, Some(&account));
        if named.as_ref() != Ok(&proven.role) {
            return Err(ApiError::UNAUTHENTICATED);
        }
    }
    if proven.role.kind() != ResourceKind::User {
        return Err(ApiError::FORBIDDEN);
    }
    let password = match call.take_body(PASSWORD_BYTES_MAX).await {
        Ok(password) => password,
        Err(ApiError::BodyTooLarge { .. }) => return Err(weak_password()),
        Err(refusal) => return Err(refusal),
    };
    let text = std::str::from_utf8(&password).map_err(|_not_text| weak_password())?;
    if !is_strong_password(text) {
        return Err(weak_password());
    }
    let id = call.command_id(&sha256(&password))?;
    let password_hash = call.services.passwords.hash(call.client(), password).await?;
    let command = Command::ChangePassword {
        role: proven.role.clone(),
        password_hash,
        proof: Proof::Credentials(proven.api_key_digest),
    };
    call.propose(id, Actor::Role(proven.role), command).await??;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(crate) fn weak_password() -> ApiError {
    ApiError::InvalidField { field: "password", message: WEAK_PASSWORD.to_owned() }
}

/// The credentials that the user of a console session has just entered again.
fn session_credentials(call: &RequestContext) -> Result<VerifiedCredentials, ApiError> {
    let method =
        call.progress.reauthenticated_with.as_deref().ok_or(ApiError::ReauthenticationRequired)?;
    // A local password would keep working after the identity provider has removed the user.
    if method != PASSWORD {
        let text = format!("you logged in with {method}; change your password at that provider");
        return Err(ApiError::Plain(StatusCode::FORBIDDEN, text));
    }
    let role = call.caller()?.role.clone();
    if let Basis::KeyAndPassword(api_key_digest, _) = call.progress.conditions.basis
        && role.account() == call.account()?
    {
        return Ok(VerifiedCredentials { role, api_key_digest });
    }
    Err(ApiError::FORBIDDEN)
}
