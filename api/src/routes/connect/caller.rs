//! The mesh's CA, the privileges on it, and errors in Consul's words.

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::pki::port::CaCaller;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::settings::ConnectSettings;
use conclave_domain::access::rbac::{self, Permit};
use conclave_domain::model::pki::records::CaId;
use conclave_domain::state::State;
use http::StatusCode;

/// What Consul calls the rights on one service.
pub(super) const SERVICE_WRITE: &str = "service:write";

pub(super) fn plain(status: StatusCode, text: impl Into<String>) -> ApiError {
    ApiError::Plain(status, text.into())
}

pub(super) fn failed(text: impl Into<String>) -> ApiError {
    plain(StatusCode::INTERNAL_SERVER_ERROR, text)
}

pub(super) fn bad_request(text: impl Into<String>) -> ApiError {
    plain(StatusCode::BAD_REQUEST, text)
}

/// The settings, and the CA of the mesh.
pub(crate) fn connect(call: &RequestContext) -> Result<(ConnectSettings, CaId), ApiError> {
    let settings = call.services.settings().connect.clone();
    let settings =
        settings.ok_or_else(|| failed("Connect must be enabled in order to use this endpoint"))?;
    let ca = CaId::mesh(settings.account.clone());
    Ok((settings, ca))
}

/// The permit for a privilege on the whole CA or on one of its profiles.
pub(super) fn authorize(
    state: &State,
    caller: &VerifiedToken,
    (privilege, consul_name): (&str, &str),
    ca: &CaId,
    profile: Option<&str>,
) -> Result<Permit, ApiError> {
    let resources =
        [ca.resource()].into_iter().chain(profile.map(|name| ca.profile_resource(name)));
    let permit = resources.flatten().find_map(|resource| {
        rbac::authorize(state, caller.as_subject(), privilege, &resource).ok()
    });
    permit.ok_or_else(|| {
        let (role, on) = (&caller.role, on_profile(profile));
        let text = format!(
            "Permission denied: token with AccessorID '{role}' lacks permission '{consul_name}'{on}"
        );
        plain(StatusCode::FORBIDDEN, text)
    })
}

fn on_profile(profile: Option<&str>) -> String {
    profile.map_or_default(|profile| format!(" on {profile:?}"))
}

/// Requires a privilege. The error names it as Consul does.
pub(super) fn require(
    call: &mut RequestContext,
    privilege: &str,
    consul_name: &str,
    ca: &CaId,
    profile: Option<&str>,
) -> Result<CaCaller, ApiError> {
    if call.principal.is_none() {
        let text = format!(
            "Permission denied: anonymous token lacks permission '{consul_name}'{}. The anonymous \
             token is used implicitly when a request does not specify a token.",
            on_profile(profile)
        );
        return Err(plain(StatusCode::FORBIDDEN, text));
    }
    let _permit = call.with_view(|view, caller| {
        authorize(view.state, caller, (privilege, consul_name), ca, profile)
    })?;
    call.ca_caller()
}

/// Adds the audit event of a request. Call this before deciding, so that refusals are recorded.
pub(super) fn add_event(
    call: &mut RequestContext,
    operation: &'static str,
    subject: &str,
    did: &str,
) {
    let user = if call.principal.is_some() { call.user() } else { "anonymous".to_owned() };
    call.add_audit_event(
        "connect",
        operation,
        vec![("service".into(), subject.to_owned())],
        format!("{user} {did} {subject}"),
        format!("{user} failed to perform the {operation} operation on {subject}"),
    );
    if let Some(event) = call.audit_events.last_mut() {
        event.user = Some(user);
    }
}
