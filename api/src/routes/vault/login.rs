//! `POST /v1/auth/{mount}/login`: `approle` takes a login and its API key; other mounts are services of
//! `authn-jwt`, with a token, or of `authn-cert`, with a client certificate.
//!
//! `POST /v1/auth/{mount}/login/{name}`: `userpass` takes a user's password; other mounts are services of
//! `authn-ldap`.

use axum::body::Body;
use conclave_api_core::authenticator_names::{DEFAULT, LDAP};
use conclave_api_core::credentials::access_token::TokenRestrictions;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_authn::{Attempt, Registry, explain_directory_error};
use conclave_domain::id::{Id, ResourceKind, RoleId};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::body::{Fields, refused};
use super::caller::{account, is_for_now};
use super::new_token;
use crate::routes::authn::authenticate::authenticate_attempt;
use crate::routes::authn::{attempted_role, authn_event, set_audit_user_if_known, verify_password};

/// The mount of logins with an API key.
const APPROLE: &str = "approle";
/// The mount of logins with a password that Conclave stores.
const USERPASS: &str = "userpass";

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = account(call)?;
    let mount = call.params.service.take().unwrap_or_default();
    let fields = Fields::take(call).await?;
    let role = fields.text("role").map(|role| role.to_string());
    let (authenticator, service, login, body) = if mount == APPROLE {
        let (login, key) = (fields.text("role_id"), fields.text("secret_id"));
        let (Some(login), Some(key)) = (login, key) else {
            return Err(refused("missing role_id or secret_id"));
        };
        ("authn", None, Some(login.to_string()), Body::from(key.to_string()))
    } else if let Some(token) = fields.text("jwt") {
        let encoded = utf8_percent_encode(&token, NON_ALPHANUMERIC);
        let names_host = has_claim_with_host(call, &account, &mount)?;
        let login = role.clone().filter(|_| !names_host).map(|role| with_kind(&role));
        ("authn-jwt", Some(mount), login, Body::from(format!("jwt={encoded}")))
    } else {
        let name = fields.text("name").map(|name| with_kind(&name));
        ("authn-cert", Some(mount), name, Body::empty())
    };
    call.body = Some(body);
    let attempt =
        Attempt { authenticator: authenticator.to_owned(), service, account: Some(account), login };
    let found = authenticate_attempt(call, logins, &attempt).await.map_err(|error| {
        if is_for_now(&error) { error } else { refused("invalid role or secret ID") }
    })?;
    // The token names the host, so a role that is another one is a mistake.
    if attempt.login.is_none() && role.is_some_and(|role| !is_login_of(&role, &found)) {
        call.audit_reason = Some("the role does not match the host identified by the token".into());
        return Err(refused("invalid role or secret ID"));
    }
    issue_token(call, &found).await
}

pub(crate) async fn create_with_password(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = account(call)?;
    let mount = call.params.service.take().unwrap_or_default();
    let login = call.params.login.take().unwrap_or_default();
    let password = Fields::take(call).await?.password("password");
    let password = password.ok_or_else(|| refused("missing password"))?;
    let found = if mount == USERPASS {
        let who = attempted_role(Some(&account), &login);
        call.audit_events.push(authn_event("login", DEFAULT, None, &who, ("logged in", "login")));
        set_audit_user_if_known(call, &who);
        verify_password(call, logins, &account, login, password).await.map(|found| found.role)
    } else {
        call.body = Some(Body::from(into_wiped_bytes(password)));
        let (service, account, login) = (Some(mount), Some(account), Some(login));
        let attempt = Attempt { authenticator: LDAP.to_owned(), service, account, login };
        authenticate_attempt(call, logins, &attempt).await.map_err(explain_directory_error)
    };
    let role = found.map_err(|error| {
        if is_for_now(&error) { error } else { refused("invalid username or password") }
    })?;
    issue_token(call, &role).await
}

async fn issue_token(call: &mut RequestContext, role: &RoleId) -> Result<ApiResponse, ApiError> {
    let (groups, seconds) = (std::mem::take(&mut call.token_groups), new_token::ttl_seconds(call));
    let restrictions = TokenRestrictions { groups: &groups, ..Default::default() };
    new_token::issue(call, role, seconds, restrictions).await
}

/// Hosts may be named without their kind.
fn with_kind(name: &str) -> String {
    if name.starts_with("host/") { name.to_owned() } else { format!("host/{name}") }
}

fn is_login_of(name: &str, role: &RoleId) -> bool {
    role.to_login() == name || role.to_login() == with_kind(name)
}

/// Whether a claim of the token names the host, and not the request.
fn has_claim_with_host(
    call: &mut RequestContext,
    account: &conclave_domain::id::AccountName,
    service: &str,
) -> Result<bool, ApiError> {
    call.with_unauthenticated_view(|view| {
        Ok(["token-app-property", "trust-domain"].iter().any(|name| {
            let id = format!("conjur/authn-jwt/{service}/{name}");
            let id = Id::new(account.clone(), ResourceKind::Variable, &id);
            id.is_ok_and(|id| view.state.secret(&id).is_some())
        }))
    })
}
