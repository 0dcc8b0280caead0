//! `POST /v1/auth/{path}/login`: the fields select `AppRole`, or a service of `authn-jwt`, `authn-iam` or `authn-cert`.
//!
//! `POST /v1/auth/{path}/login/{name}`: a password, for a service of `authn-ldap` or for Conclave itself.

use axum::body::Body;
use conclave_api_core::authenticator_names::{DEFAULT, LDAP, host_of_vault_role, webservice};
use conclave_api_core::credentials::access_token::TokenRestrictions;
use conclave_api_core::credentials::login_source::LoginSource;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::ignored::quoted;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_types::mfa;
use conclave_authn::{Attempt, Registry, explain_directory_error, explain_provider_error};
use conclave_domain::model::annotation;
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceKind, RoleId};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::body::{Fields, refused};
use super::caller::{account, is_for_now};
use super::{approle, aws_login, new_token};
use crate::routes::authn::authenticate::authenticate_attempt;
use crate::routes::authn::{attempted_role, authn_event, set_audit_user_if_known, verify_password};

/// The default path of logins with a role ID.
const APPROLE: &str = "approle";
/// The path that always takes the passwords that Conclave stores.
const USERPASS: &str = "userpass";
/// The path that never does.
const DEFAULT_LDAP_PATH: &str = "ldap";
const JWT: &str = "authn-jwt";
const IAM: &str = "authn-iam";

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = account(call)?;
    // Unlike the service ID, it distinguishes `a/b` from `a-b`.
    let path = call.params.service.clone().unwrap_or_default();
    let service = service_id(call)?;
    let fields = Fields::take(call).await?;
    if service == APPROLE || fields.text("role_id").or_else(|| fields.text("secret_id")).is_some() {
        return approle::login(call, logins, account, path, &fields).await;
    }
    let mut role = fields.text("role").map(|role| role.to_string());
    let (authenticator, login, body) = if let Some(token) = fields.text("jwt") {
        let version = call.version();
        let state = version.view().state;
        let names_host = has_claim_with_host(state, &account, &service);
        if role.is_none() && !names_host {
            role = default_role(state, &account, &service);
        }
        role = role.map(|name| role_host(state, &account, JWT, &service, &name).unwrap_or(name));
        let login = role.as_deref().filter(|_| !names_host).map(with_kind);
        let encoded = utf8_percent_encode(&token, NON_ALPHANUMERIC);
        (JWT, login, Body::from(format!("jwt={encoded}")))
    } else if let Some(request) = aws_login::signed_request(&fields)? {
        let version = call.version();
        let host = |name: &str| role_host(version.view().state, &account, IAM, &service, name);
        let login = role.take().map(|name| host(&name).unwrap_or_else(|| with_kind(&name)));
        call.extensions.insert(request.post);
        (IAM, login, Body::from(into_wiped_bytes(request.headers)))
    } else {
        ("authn-cert", fields.text("name").map(|name| with_kind(&name)), Body::empty())
    };
    call.body = Some(body);
    let (service, account) = (Some(service), Some(account));
    let attempt = Attempt { authenticator: authenticator.to_owned(), service, account, login };
    let found = authenticate_attempt(call, logins, &attempt).await;
    let found = found.map_err(explain_provider_error).map_err(|error| {
        if is_for_now(&error) { error } else { refusal(call, logins, &attempt, &path) }
    })?;
    // The token names the host, so a role that is another one is a mistake.
    if attempt.login.is_none() && role.is_some_and(|role| !is_login_of(&role, &found)) {
        call.audit_reason = Some("the role does not match the host identified by the token".into());
        return Err(refusal(call, logins, &attempt, &path));
    }
    let source = source_of(call, &attempt, &found)?;
    issue_token(call, &found, &source).await
}

/// Names the login method, but not the reason, which is in the audit trail. The enabled authenticators are public.
fn refusal(
    call: &mut RequestContext,
    logins: &Registry,
    attempt: &Attempt,
    path: &str,
) -> ApiError {
    let (version, name) = (call.version(), attempt.authenticator.as_str());
    let id =
        attempt.account.as_ref().and_then(|one| webservice(one, name, attempt.service.as_deref()));
    let (method, credential) = match name {
        JWT => ("JWT or Kubernetes", "JWT"),
        IAM => ("AWS IAM", "AWS signature"),
        _ => ("certificate", "client certificate"),
    };
    let path = quoted(path);
    refused(if id.is_some_and(|id| logins.is_enabled(version.view().state, &id)) {
        format!(
            "invalid role or {credential}; an administrator can find the reason in the audit trail"
        )
    } else if name == JWT || name == IAM {
        format!(
            "no {method} login method is enabled at the path {path}; check the path, or enable its {name} service"
        )
    } else {
        format!(
            "the login method at the path {path} is not supported or not enabled; Conclave supports AppRole, JWT, \
             Kubernetes, AWS IAM, certificate, LDAP, userpass and OIDC logins"
        )
    })
}

pub(crate) async fn create_with_password(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = account(call)?;
    let service = service_id(call)?;
    let login = call.params.login.take().unwrap_or_default();
    let password = Fields::take(call).await?.password("password");
    let password = password.ok_or_else(|| refused("missing password"))?;
    let refusal = |error: ApiError| {
        if let ApiError::Unauthorized(text) = error
            && mfa::REFUSALS.contains(&text)
        {
            return refused(text);
        }
        if is_for_now(&error) { error } else { refused("invalid username or password") }
    };
    let (role, source) = if service == USERPASS || !is_directory(call, logins, &account, &service) {
        let who = attempted_role(Some(&account), &login);
        call.audit_events.push(authn_event("login", DEFAULT, None, &who, ("logged in", "login")));
        set_audit_user_if_known(call, &who);
        let found = verify_password(call, logins, &account, login, password).await;
        let role = found.map_err(explain_directory_error).map_err(refusal)?.role;
        let source =
            call.with_unauthenticated_view(|view| Ok(LoginSource::password(view.state, &role)))?;
        (role, source)
    } else {
        call.body = Some(Body::from(into_wiped_bytes(password)));
        let (service, account, login) = (Some(service), Some(account), Some(login));
        let attempt = Attempt { authenticator: LDAP.to_owned(), service, account, login };
        let found = authenticate_attempt(call, logins, &attempt).await;
        let role = found.map_err(explain_directory_error).map_err(refusal)?;
        let source = source_of(call, &attempt, &role)?;
        (role, source)
    };
    issue_token(call, &role, &source).await
}

/// The service ID of the request's authentication path.
pub(super) fn service_id(call: &mut RequestContext) -> Result<String, ApiError> {
    let path = call.params.service.take().unwrap_or_default();
    // Vault reserves this prefix for the management of tokens.
    if path.starts_with("token/") { Err(ApiError::NOT_FOUND) } else { Ok(path.replace('/', "-")) }
}

/// Whether a service belongs to a directory, even if that is disabled or not completely declared.
fn is_directory(
    call: &mut RequestContext,
    logins: &Registry,
    account: &AccountName,
    service: &str,
) -> bool {
    let version = call.version();
    let state = version.view().state;
    service == DEFAULT_LDAP_PATH
        || webservice(account, LDAP, Some(service))
            .is_some_and(|id| state.resource(&id).is_some() || logins.is_enabled(state, &id))
}

/// The authenticator that has accepted an attempt.
pub(super) fn source_of(
    call: &mut RequestContext,
    attempt: &Attempt,
    role: &RoleId,
) -> Result<LoginSource, ApiError> {
    let (name, service) = (attempt.authenticator.as_str(), attempt.service.as_deref());
    let id = attempt.account.as_ref().and_then(|account| webservice(account, name, service));
    call.with_unauthenticated_view(|view| {
        let source = id.and_then(|id| LoginSource::authenticator(view.state, role, &id));
        source.ok_or(ApiError::UNAUTHENTICATED)
    })
}

pub(super) async fn issue_token(
    call: &mut RequestContext,
    role: &RoleId,
    source: &LoginSource,
) -> Result<ApiResponse, ApiError> {
    let groups = std::mem::take(&mut call.token_groups);
    let restrictions = TokenRestrictions {
        groups: &groups,
        source: Some(source),
        has_second_factor: call.has_second_factor,
        ..Default::default()
    };
    new_token::issue_for_login(call, role, restrictions).await
}

/// Hosts may be named without their kind.
fn with_kind(name: &str) -> String {
    if name.starts_with("host/") { name.to_owned() } else { format!("host/{name}") }
}

fn is_login_of(name: &str, role: &RoleId) -> bool {
    role.to_login() == name || role.to_login() == with_kind(name)
}

fn default_role(state: &State, account: &AccountName, service: &str) -> Option<String> {
    let id = webservice(account, JWT, Some(service))?;
    let name = state.annotation(&id, annotation::VAULT_DEFAULT_ROLE)?.value.trim().to_owned();
    (!name.is_empty()).then_some(name)
}

/// The login of the host that stands for a Vault role, if it exists.
fn role_host(
    state: &State,
    account: &AccountName,
    authenticator: &str,
    service: &str,
    name: &str,
) -> Option<String> {
    let host = host_of_vault_role(&webservice(account, authenticator, Some(service))?, name)?;
    state.role(&host).is_some().then(|| host.to_login())
}

/// Whether a claim of the token names the host, and not the request.
fn has_claim_with_host(state: &State, account: &AccountName, service: &str) -> bool {
    ["token-app-property", "trust-domain"].iter().any(|name| {
        let id = format!("conjur/{JWT}/{service}/{name}");
        let id = Id::new(account.clone(), ResourceKind::Variable, &id);
        id.is_ok_and(|id| state.secret(&id).is_some())
    })
}
