//! `GET /authn/{account}/login`: returns a role's current API key for its password, or for the key
//! itself. A user who needs a second factor gets a session key instead.

use conclave_api_core::authenticator_names::{DEFAULT, full_name};
use conclave_api_core::console::session_key;
use conclave_api_core::console::ways::PASSWORD;
use conclave_api_core::credentials::api_keys::open_api_key;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_authn::{Attempt, Registry, basic_credentials, check_at_edge};
use conclave_domain::types::id::RoleId;
use zeroize::Zeroizing;

use super::authenticate::record_refusal;
use super::{
    attempted_role, authn_event, check_failure_limit, name_verified_role, new_session,
    normalize_failure_key, set_audit_user_if_known, verify_basic_auth,
};

pub(crate) async fn show(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let role = log_in(call, logins).await?;
    let (cipher, version) = (call.services.cipher()?, call.version());
    if call.services.is_edge() {
        // An edge has no passwords and only the digest of the key, so the caller has just presented that key.
        let (_, key) = basic_credentials(call).ok_or(ApiError::UNAUTHENTICATED)?;
        return Ok(ApiResponse::text(into_wiped_bytes(key)));
    }
    let key = if call.has_second_factor {
        let way = way_of(call);
        session_key::to_text(&cipher, &new_session(call, &role, &way)?.without_idle_limit())
    } else {
        let stored = version.view().state.credential(&role).ok_or(ApiError::UNAUTHENTICATED)?;
        open_api_key(&cipher, &role, &stored.api_key)?
    };
    Ok(ApiResponse::text(into_wiped_bytes(Zeroizing::new(key.as_bytes().to_vec()))))
}

/// The login method that the request names, as a session records it.
pub(super) fn way_of(call: &RequestContext) -> String {
    match call.params.authenticator.as_deref() {
        None | Some(DEFAULT) => PASSWORD.to_owned(),
        Some(authenticator) => full_name(authenticator, call.params.service.as_deref()),
    }
}

/// Checks login and password in the request's header.
pub(crate) async fn log_in(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<RoleId, ApiError> {
    let account = call.account()?.clone();
    let authenticator = call.params.authenticator.clone().unwrap_or_default();
    let service = call.params.service.clone();
    let login = basic_credentials(call).map_or_default(|(login, _)| login);
    let who = attempted_role(Some(&account), &login);
    call.audit_events.push(authn_event(
        "login",
        &authenticator,
        service.as_deref(),
        &who,
        ("logged in", "login"),
    ));
    set_audit_user_if_known(call, &who);
    call.check_staleness()?;
    let (name, login) = (authenticator.clone(), Some(login));
    check_at_edge(call, &Attempt { authenticator: name, service: None, account: None, login })?;
    let role = if authenticator == DEFAULT && service.is_none() {
        verify_basic_auth(call, logins, &account).await?.role
    } else {
        log_in_at_service(call, logins, authenticator, service).await?
    };
    if let Some(event) = call.audit_events.first_mut() {
        name_verified_role(event, &who, &role);
    }
    Ok(role)
}

/// Logs in at an authenticator service.
async fn log_in_at_service(
    call: &mut RequestContext,
    logins: &Registry,
    authenticator: String,
    service: Option<String>,
) -> Result<RoleId, ApiError> {
    let Some((login, password)) = basic_credentials(call) else {
        call.audit_reason = Some("CONJ00002E Invalid credentials".into());
        return Err(ApiError::UNAUTHENTICATED);
    };
    let account = call.params.account.clone();
    let failure_key =
        normalize_failure_key(&authenticator, attempted_role(account.as_ref(), &login));
    let attempt = Attempt { authenticator, service, account, login: Some(login) };
    check_failure_limit(call, &failure_key)?;
    let outcome = logins.login(call, &attempt, password).await;
    outcome.map_err(|denied| record_refusal(call, &attempt, &failure_key, denied))
}
