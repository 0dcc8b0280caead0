//! `/authn…`: exchanges credentials for API keys and access tokens.

pub(crate) mod api_key;
pub(crate) mod authenticate;
pub(crate) mod enrollment;
pub(crate) mod inject_client_cert;
pub(crate) mod ldap_users;
pub(crate) mod login;
pub(crate) mod password;
pub(crate) mod providers;
pub(crate) mod second_factor;
pub(crate) mod session_key;
pub(crate) mod status;
pub(crate) mod toggle;

use std::borrow::Cow;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::authenticator_names::LDAP;
use conclave_api_core::console::session::Session;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::{Basis, Credential};
use conclave_authn::{Registry, UNKNOWN_ROLE, basic_credentials};
use conclave_domain::model::records::Digest;
use conclave_domain::types::id::{AccountName, RoleId};
use zeroize::Zeroizing;

/// The role of verified Basic credentials.
pub(super) struct VerifiedCredentials {
    pub(super) role: RoleId,
    /// The digest of the role's API key at the time of the check.
    pub(super) api_key_digest: Digest,
}

/// Checks HTTP Basic credentials and counts failures. The caller has added the audit event.
pub(super) async fn verify_basic_auth(
    call: &mut RequestContext,
    logins: &Registry,
    account: &AccountName,
) -> Result<VerifiedCredentials, ApiError> {
    let Some((login, password)) = basic_credentials(call) else {
        call.audit_reason = Some("CONJ00002E Invalid credentials".into());
        return Err(ApiError::UNAUTHENTICATED);
    };
    verify_password(call, logins, account, login, password).await
}

/// As [`verify_basic_auth`], for credentials from elsewhere in the request.
pub(super) async fn verify_password(
    call: &mut RequestContext,
    logins: &Registry,
    account: &AccountName,
    login: String,
    password: Zeroizing<Vec<u8>>,
) -> Result<VerifiedCredentials, ApiError> {
    let failure_key = format!("{account}:{login}");
    check_failure_limit(call, &failure_key)?;
    let credential = Credential::Password { account: account.clone(), login, password };
    let verdict = logins.verifier.verify(call, &credential).await;
    let (caller, conditions) = verdict.map_err(|denied| {
        if denied.refusal == ApiError::UNAUTHENTICATED {
            call.services.login_failures.record_failure(call.client_ip, &failure_key, call.now);
        }
        call.audit_reason = Some(denied.reason);
        denied.refusal
    })?;
    let (Basis::ApiKey(api_key_digest) | Basis::KeyAndPassword(api_key_digest, _)) =
        conditions.basis
    else {
        return Err(ApiError::UNAUTHENTICATED);
    };
    call.progress.claimed_role = Some(caller.role.clone());
    Ok(VerifiedCredentials { role: caller.role.clone(), api_key_digest })
}

/// The session of a role that has just logged in.
pub(super) fn new_session(
    call: &mut RequestContext,
    role: &RoleId,
    way: &str,
) -> Result<Session, ApiError> {
    let (cipher, version) = (call.services.cipher()?, call.version());
    // A directory is asked for the groups again while the session lasts.
    let groups = if way.starts_with(LDAP) { &[] } else { call.token_groups.as_slice() };
    let mut session =
        Session::begin(&cipher, version.view().state, role, groups, way.to_owned(), call.now)?;
    session.has_second_factor = call.has_second_factor;
    Ok(session)
}

/// An access token must not yield a lasting credential where its role could not log in.
pub(super) async fn confirm_caller_could_log_in(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<(), ApiError> {
    let Some(caller) = call.principal.clone() else { return Ok(()) };
    call.linearizable_barrier().await?;
    call.has_second_factor = caller.has_second_factor;
    let credential = Credential::Proven { role: caller.role.clone(), may_be_api_key: false };
    logins.verifier.verify(call, &credential).await.map(drop).map_err(|denied| {
        call.audit_reason = Some(denied.reason);
        denied.refusal
    })
}

/// The key by which failures are counted: directories ignore case in logins.
pub(super) fn normalize_failure_key(authenticator: &str, named: String) -> String {
    if authenticator == LDAP { named.to_lowercase() } else { named }
}

/// Refuses clients after too many failures, from their address or for this role.
pub(super) fn check_failure_limit(
    call: &RequestContext,
    failure_key: &str,
) -> Result<(), ApiError> {
    match call.services.login_failures.retry_after(call.client_ip, failure_key, call.now) {
        Some(retry_after) => Err(ApiError::TooManyFailures { retry_after }),
        None => Ok(()),
    }
}

/// Sets the attempted role as the user of the audit event, if the role exists.
pub(super) fn set_audit_user_if_known(call: &mut RequestContext, attempted: &str) {
    let Ok(role) = attempted.parse::<RoleId>() else { return };
    let known = call.version().view().state.role(&role).is_some();
    if let Some(event) = call.audit_events.first_mut().filter(|_| known) {
        event.user = Some(attempted.to_owned());
    }
}

/// Names the role that has logged in. With a directory, it may differ from what was typed.
pub(super) fn name_verified_role(event: &mut AuditEvent, attempted: &str, role: &RoleId) {
    let role = role.to_string();
    if let Some(rest) = event.success_message.strip_prefix(&format!("{attempted} ")) {
        event.success_message = format!("{role} {rest}");
    }
    for (_, value) in event.subject.iter_mut().filter(|(name, _)| name == "role") {
        value.clone_from(&role);
    }
    event.user = Some(role);
}

/// Adds the groups that a login has mapped, unless the event has them already.
pub(super) fn name_mapped_groups(event: &mut AuditEvent, groups: &[RoleId]) {
    if !groups.is_empty() && !event.subject.iter().any(|(name, _)| name == "groups") {
        let groups: Vec<&str> = groups.iter().map(RoleId::identifier).collect();
        event.subject.push(("groups".into(), groups.join(",")));
    }
}

/// The audit event of a login attempt. The user is unknown until the role is known to exist.
pub(super) fn authn_event(
    operation: &'static str,
    authenticator: &str,
    service: Option<&str>,
    attempted: &str,
    verbs: (&str, &str),
) -> AuditEvent {
    let at = match service {
        Some(service) => format!("authenticator {authenticator} service {service}"),
        None => format!("authenticator {authenticator}"),
    };
    let (did, tried) = verbs;
    AuditEvent {
        message_id: "authn",
        operation: operation.into(),
        user: Some(UNKNOWN_ROLE.to_owned()),
        authenticator: Some(authenticator.to_owned()),
        service: service.map(str::to_owned),
        subject: vec![(Cow::Borrowed("role"), attempted.to_owned())],
        success_message: format!("{attempted} successfully {did} with {at}"),
        failure_message: format!("{attempted} failed to {tried} with {at}"),
        ..AuditEvent::default()
    }
}

/// The full id that a login names, whether or not the role exists.
pub(super) fn attempted_role(account: Option<&AccountName>, login: &str) -> String {
    let account = account.map_or("", AccountName::as_str);
    match login.split_once('/') {
        Some((kind, identifier)) => format!("{account}:{kind}:{identifier}"),
        None => format!("{account}:user:{login}"),
    }
}
