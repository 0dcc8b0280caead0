//! `POST /authn-k8s/{service}/inject_client_cert`: writes a client certificate into the pod that
//! requests it. The response only says that it is there.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_authn::k8s::{self, CertificateInjection};
use conclave_authn::{Attempt, Denied, Registry, UNKNOWN_ROLE};
use http::StatusCode;

use crate::routes::authn::authenticate::record_refusal;
use crate::routes::authn::{authn_event, check_failure_limit, set_audit_user_if_known};

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let mut attempt = Attempt {
        authenticator: k8s::NAME.to_owned(),
        service: call.params.service.take(),
        account: None,
        login: None,
    };
    replace_audit_event(call, &attempt, UNKNOWN_ROLE);
    call.check_staleness()?;
    // Failures without a known role count for the service.
    let failure_key = attempt.full_name();
    check_failure_limit(call, &failure_key)?;
    let wish = match read_injection(call, &mut attempt).await {
        Ok(wish) => wish,
        Err(denied) => return Err(record_refusal(call, &attempt, &failure_key, denied)),
    };
    let role_id = wish.role.to_string();
    attempt.login = Some(role_id.clone());
    replace_audit_event(call, &attempt, &role_id);
    set_audit_user_if_known(call, &role_id);
    check_failure_limit(call, &role_id)?;
    match logins.inject_certificate(call, &attempt, &wish).await {
        // 202 without a body, as Conjur responds when the injection has started.
        Ok(()) => Ok(ApiResponse::empty(StatusCode::ACCEPTED)),
        Err(denied) => Err(record_refusal(call, &attempt, &role_id, denied)),
    }
}

/// Reads the request, and finds the account that it is for.
async fn read_injection(
    call: &mut RequestContext,
    attempt: &mut Attempt,
) -> Result<CertificateInjection, Denied> {
    let service = attempt.service.clone().unwrap_or_default();
    attempt.account = Some(k8s::find_account(call, &service)?);
    CertificateInjection::read(call, attempt).await
}

fn replace_audit_event(call: &mut RequestContext, attempt: &Attempt, who: &str) {
    call.audit_events.clear();
    call.audit_events.push(authn_event(
        "k8s-inject-client-cert",
        &attempt.authenticator,
        attempt.service.as_deref(),
        who,
        ("injected client certificate", "inject client certificate"),
    ));
}
