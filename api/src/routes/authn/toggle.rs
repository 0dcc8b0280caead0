//! `PATCH /{authn}[/{service}]/{account}`: enables or disables an authenticator.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::authenticator_names::{full_name, webservice};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_authn::UNKNOWN_ROLE;
use conclave_domain::access::rbac;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use http::StatusCode;
use http::header::CONTENT_TYPE;

pub(crate) async fn update(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    let authenticator = call.params.authenticator.clone().unwrap_or_default();
    let service = call.params.service.clone();
    push_audit_event(call, &authenticator, service.as_deref());
    if call.principal.is_none() {
        call.audit_reason = Some("no access token".into());
        return Err(ApiError::UNAUTHENTICATED);
    }
    let name = full_name(&authenticator, service.as_deref());
    let missing = format!("CONJ00005E Webservice '{name}' not found");
    let Some(webservice) = webservice(&account, &authenticator, service.as_deref()) else {
        call.audit_reason = Some(missing.into());
        return Err(ApiError::UNAUTHENTICATED);
    };
    // The Python client of Conjur labels its form as text.
    if call.header(CONTENT_TYPE.as_str()).is_some_and(|value| value.starts_with("text/plain")) {
        call.headers.remove(CONTENT_TYPE);
    }
    let params = call.take_params().await?;
    let enabled = params.value("enabled") == Some("true");
    // That a webservice exists is not a secret: anyone may list the authenticators.
    let checked = call
        .check_write(|view, caller| {
            if view.state.resource(&webservice).is_none() {
                return Err(ApiError::UNAUTHENTICATED);
            }
            let may = rbac::is_allowed(view.state, caller.as_subject(), "update", &webservice);
            if may { Ok(caller.role.clone()) } else { Err(ApiError::FORBIDDEN) }
        })
        .await;
    let caller = checked.inspect_err(|refusal| {
        call.audit_reason = Some(if *refusal == ApiError::UNAUTHENTICATED {
            missing.clone().into()
        } else {
            let user = call.user();
            let reason =
                format!("CONJ00006E '{user}' does not have 'update' privilege on {webservice}");
            reason.into()
        });
    })?;
    let id = call.command_id(&[u8::from(enabled); 32])?;
    let command = Command::ToggleAuthenticator { webservice, enabled };
    match call.propose(id, Actor::Role(caller), command).await? {
        Ok(_done) => {
            if !enabled && call.services.settings().authenticators.contains(&name) {
                call.warn(format!(
                    "{name} remains enabled, because the setting api.authenticators lists it; remove it from that setting"
                ));
            }
            Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
        }
        Err(Rejection::NotFound { .. }) => {
            call.audit_reason = Some(missing.into());
            Err(ApiError::UNAUTHENTICATED)
        }
        Err(rejection) => Err(rejection.into()),
    }
}

fn push_audit_event(call: &mut RequestContext, authenticator: &str, service: Option<&str>) {
    let user = if call.principal.is_some() { call.user() } else { UNKNOWN_ROLE.to_owned() };
    let at = service.map_or_else(String::new, |service| format!(" service {service}"));
    let what = "authenticator configuration";
    call.audit_events.push(AuditEvent {
        message_id: "authn",
        operation: "update-authenticator-configuration".into(),
        user: Some(user.clone()),
        authenticator: Some(authenticator.to_owned()),
        service: service.map(str::to_owned),
        subject: vec![("role".into(), user.clone())],
        // Without a space before the name: collectors match the text as Conjur writes it.
        success_message: format!("{user} successfully updated {what}{authenticator}{at}"),
        failure_message: format!("{user} failed to update {what} {authenticator}{at}"),
        ..AuditEvent::default()
    });
}
