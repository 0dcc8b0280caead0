//! `GET /{authn}[/{service}]/{account}/status`: checks whether an authenticator is ready for use,
//! and reports the first problem. `POST` tests a token, and reports every check that a login makes.
//! With `allow_disabled=true`, both also work before the authenticator is enabled.

use std::sync::Arc;

use conclave_api_core::authenticator_names::{DEFAULT, LDAP, full_name, is_known_type, webservice};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::query::secret_form_value;
use conclave_api_types::authn::Status;
use conclave_authn::{
    Attempt, Authenticator, LoginDryRun, Registry, StatusError, TOKEN_BYTES_MAX, UNKNOWN_ROLE,
};
use conclave_domain::access::rbac;
use conclave_domain::types::id::{Id, ResourceId, ResourceKind};
use http::StatusCode;

use super::authn_event;

/// Conjur has no status check for these, so policies from Conjur declare no status webservice for them.
const UNCHECKED_IN_CONJUR: [&str; 2] = ["authn-iam", LDAP];

/// An authenticator, with the webservice that configures it.
type Service = (Arc<dyn Authenticator>, ResourceId);

pub(crate) async fn show(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (authenticator, webservice) = find_authenticator(call, logins)?;
    authenticator.status(call, &webservice).await.map_err(status_refusal)?;
    Ok(ApiResponse::json(&Status { error: None, status: "ok".to_owned() }))
}

pub(crate) async fn try_token(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (authenticator, webservice) = find_authenticator(call, logins)?;
    let mut names = ["jwt", "id_token"].as_slice();
    if authenticator.name() == LDAP {
        // This tries a password without the limit on failed logins.
        let _permit = call.with_view(|view, caller| {
            require_privilege(view.state, caller.as_subject(), "update", &webservice)
        })?;
        names = &["password"];
    }
    let body = call.take_body(TOKEN_BYTES_MAX).await?;
    let token = names.iter().find_map(|name| secret_form_value(&body, name));
    let token = token.ok_or_else(|| ApiError::InvalidArgument(names[0].to_owned()))?;
    let attempt = Attempt {
        authenticator: call.params.authenticator.clone().unwrap_or_default(),
        service: call.params.service.clone(),
        account: call.params.account.clone(),
        login: secret_form_value(&body, "login").map(|login| login.to_string()),
    };
    let mut report = LoginDryRun::default();
    authenticator.dry_run(call, &attempt, token.trim(), &mut report).await;
    let report = report.finish().ok_or_else(|| {
        ApiError::Unprocessable(format!("{} does not use tokens", attempt.authenticator))
    })?;
    if attempt.authenticator == LDAP {
        if let Some(event) = call.audit_events.first_mut() {
            event.subject.push(("login".into(), attempt.login.unwrap_or_default()));
        }
        let failure = ApiError::credential(ApiError::UNAUTHENTICATED, "the test login failed");
        call.progress.tolerated_refusal = (!report.fits).then_some(failure);
    }
    Ok(ApiResponse::json(&report))
}

fn status_refusal(error: StatusError) -> ApiError {
    let StatusError { status, class, message } = error;
    ApiError::AuthenticatorStatus { status, error: format!("#<Errors::{class}: {message}>") }
}

/// The authenticator that a request names, if the caller may see its status.
fn find_authenticator(call: &mut RequestContext, logins: &Registry) -> Result<Service, ApiError> {
    let authenticator = call.params.authenticator.clone().unwrap_or_default();
    let service = call.params.service.clone();
    let who = if call.principal.is_some() { call.user() } else { UNKNOWN_ROLE.to_owned() };
    let verbs = ("validated status for", "validate status for");
    let mut event = authn_event("validate-status", &authenticator, service.as_deref(), &who, verbs);
    let at = service.as_deref().map_or_else(String::new, |service| format!(" service {service}"));
    event.user = Some(who.clone());
    event.success_message =
        format!("{who} successfully validated status for authenticator {authenticator}{at}");
    event.failure_message =
        format!("{who} failed to validate status for authenticator {authenticator}{at}");
    call.audit_events.push(event);
    if call.principal.is_none() {
        call.audit_reason = Some("no access token".into());
        return Err(ApiError::UNAUTHENTICATED);
    }
    check_authenticator(call, logins, &authenticator, service.as_deref())?.map_err(status_refusal)
}

fn check_authenticator(
    call: &mut RequestContext,
    logins: &Registry,
    authenticator: &str,
    service: Option<&str>,
) -> Result<Result<Service, StatusError>, ApiError> {
    let name = full_name(authenticator, service);
    let wrong = |status, class, message| Ok(Err(StatusError { status, class, message }));
    let unsupported = format!("CONJ00001E Authenticator '{authenticator}' is not supported");
    if !is_known_type(authenticator) {
        let class = "Authentication::AuthenticatorNotSupported";
        return wrong(StatusCode::NOT_FOUND, class, unsupported);
    }
    let account = call.account()?.clone();
    let not_found = |name: &str| StatusError {
        status: StatusCode::NOT_FOUND,
        class: "Authentication::Security::WebserviceNotFound",
        message: format!("CONJ00005E Webservice '{name}' not found"),
    };
    let Some(webservice) = webservice(&account, authenticator, service) else {
        return Ok(Err(not_found(&name)));
    };
    let status_name = format!("{}/status", webservice.identifier());
    let Ok(status) = Id::new(account, ResourceKind::Webservice, &status_name) else {
        return Ok(Err(not_found(&name)));
    };
    let is_default = authenticator == DEFAULT && service.is_none();
    let allows_disabled = call.query.is_true("allow_disabled");
    let found = call.with_view(|view, caller| {
        let state = view.state;
        let may = |privilege, id| rbac::is_allowed(state, caller.as_subject(), privilege, id);
        let is_own = caller.role.account() == status.account();
        if is_own && !is_default && !allows_disabled && state.resource(&status).is_none() {
            if UNCHECKED_IN_CONJUR.contains(&authenticator) {
                return Ok(Err(StatusError {
                    status: StatusCode::NOT_IMPLEMENTED,
                    class: "Authentication::StatusNotSupported",
                    message: format!(
                        "CONJ00056E Status check not supported for authenticator '{authenticator}' \
                         until a policy declares the webservice {status_name}"
                    ),
                }));
            }
            return Ok(Err(not_found(&format!("{name}/status"))));
        }
        // A role that may enable an authenticator may also test it first.
        if !(may("read", &status) || allows_disabled && may("update", &webservice)) {
            return Ok(Err(StatusError {
                status: StatusCode::FORBIDDEN,
                class: "Authentication::Security::RoleNotAuthorizedOnResource",
                message: format!(
                    "CONJ00006E '{}' does not have 'read' privilege on {status}",
                    caller.role.to_login()
                ),
            }));
        }
        // The default authenticator is enabled without a webservice.
        if is_default {
            return Ok(Ok(()));
        }
        if state.resource(&webservice).is_none() {
            return Ok(Err(not_found(&name)));
        }
        if !allows_disabled && !logins.is_enabled(state, &webservice) {
            return Ok(Err(StatusError {
                status: StatusCode::INTERNAL_SERVER_ERROR,
                class: "Authentication::Security::AuthenticatorNotWhitelisted",
                message: format!("CONJ00004E '{name}' is not enabled"),
            }));
        }
        Ok(Ok(()))
    })?;
    if let Err(error) = found {
        return Ok(Err(error));
    }
    match logins.find(authenticator) {
        Some(authenticator) => Ok(Ok((authenticator, webservice))),
        // Conjur has it, but it is not supported here.
        None => wrong(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Authentication::AuthenticatorNotSupported",
            unsupported,
        ),
    }
}
