//! `POST /authn/{account}/{login}/authenticate` and its variants: exchanges credentials for an
//! access token.

use std::sync::Arc;

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::access_token::{IssuedToken, Provenance, TokenRestrictions};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_api_types::mfa;
use conclave_authn::{
    AcceptsSessionKeys, Attempt, Denied, Registry, SessionKeyLogin, UNKNOWN_ROLE,
};
use conclave_domain::model::annotation::VAULT_TOKEN_MAX_TTL;
use conclave_domain::model::annotation::value::parse_token_ttl;
use conclave_domain::types::id::{ResourceKind, RoleId};
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, HeaderValue};
use http::{Method, StatusCode};

use super::{
    attempted_role, authn_event, check_failure_limit, name_mapped_groups, name_verified_role,
    normalize_failure_key, set_audit_user_if_known,
};

/// The media type of a compact JWT.
const JWT: &str = "application/jwt";

pub(crate) async fn create(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let attempt = Attempt {
        authenticator: call.params.authenticator.take().unwrap_or_default(),
        service: call.params.service.take(),
        account: call.params.account.clone(),
        login: call.params.login.take(),
    };
    call.extensions.insert(AcceptsSessionKeys);
    let role = authenticate_attempt(call, logins, &attempt).await?;
    let token = issue_token(call, &role).await?;
    Ok(token_response(call, &token))
}

/// Checks credentials, with the audit event and the limits of a login.
pub(crate) async fn authenticate_attempt(
    call: &mut RequestContext,
    logins: &Registry,
    attempt: &Attempt,
) -> Result<RoleId, ApiError> {
    // If a token or certificate names the role, it is unknown until that is verified.
    let named =
        attempt.login.as_deref().map(|login| attempted_role(attempt.account.as_ref(), login));
    let who = named.clone().unwrap_or_else(|| UNKNOWN_ROLE.to_owned());
    call.audit_events.push(authenticate_event(attempt, &who));
    set_audit_user_if_known(call, &who);
    // Failures count for the role, or for the service if the path names no role.
    let failure_key =
        named.unwrap_or_else(|| attempted_role(attempt.account.as_ref(), &attempt.full_name()));
    let failure_key = normalize_failure_key(&attempt.authenticator, failure_key);
    check_failure_limit(call, &failure_key)?;
    call.check_staleness()?;
    let role = match logins.authenticate(call, attempt).await {
        Ok(role) => role,
        Err(denied) => {
            let denied = if call.method == Method::GET { code_flow_denial(denied) } else { denied };
            return Err(record_refusal(call, attempt, &failure_key, denied));
        }
    };
    set_audit_role(call, attempt, &role);
    if let Some(event) = call.audit_events.first_mut() {
        name_verified_role(event, &who, &role);
        name_mapped_groups(event, &call.token_groups);
    }
    Ok(role)
}

/// For authorization codes, Conjur answers some refusals with 400.
fn code_flow_denial(denied: Denied) -> Denied {
    let is_otherwise =
        ["CONJ00004E", "CONJ00007E"].iter().any(|code| denied.reason.starts_with(code));
    if !is_otherwise {
        return denied;
    }
    Denied { refusal: ApiError::Empty(StatusCode::BAD_REQUEST), ..denied }
}

fn authenticate_event(attempt: &Attempt, who: &str) -> AuditEvent {
    authn_event(
        "authenticate",
        &attempt.authenticator,
        attempt.service.as_deref(),
        who,
        ("authenticated", "authenticate"),
    )
}

/// Sets the role in the audit event if the path did not name it.
fn set_audit_role(call: &mut RequestContext, attempt: &Attempt, role: &RoleId) {
    if attempt.login.is_none() {
        call.audit_events.clear();
        call.audit_events.push(authenticate_event(attempt, &role.to_string()));
    }
}

/// Records and counts a refusal. The client does not get the reason; log and audit record do.
pub(crate) fn record_refusal(
    call: &mut RequestContext,
    attempt: &Attempt,
    failure_key: &str,
    denied: Denied,
) -> ApiError {
    let Denied { refusal, reason, claimed_role: claimed } = denied;
    if let Some(role) = &claimed {
        set_audit_role(call, attempt, role);
        set_audit_user_if_known(call, &role.to_string());
    }
    // A request without credentials is not a failed attempt, and the log counts wrong codes.
    let is_failure = matches!(refusal, ApiError::Unauthorized(text) if !mfa::REFUSALS.contains(&text))
        || refusal == ApiError::UNAUTHENTICATED
        || refusal == ApiError::Empty(StatusCode::BAD_REQUEST) && !reason.starts_with("CONJ00009E");
    if is_failure {
        call.services.login_failures.record_failure(call.client_ip, failure_key, call.now);
    }
    let (authenticator, request_id) = (attempt.full_name(), &call.request_id);
    // Debug format, since a role's name may contain any character.
    tracing::info!(%request_id, ?authenticator, ?reason, "authn.refused");
    call.audit_reason = Some(reason);
    refusal
}

async fn issue_token(
    call: &mut RequestContext,
    role: &RoleId,
) -> Result<Arc<IssuedToken>, ApiError> {
    call.refuse_ignored_protections()?;
    let version = call.version();
    let state = version.view().state;
    let key = &state.account(role.account()).ok_or(ApiError::UNAUTHENTICATED)?.signing_key;
    let (cipher, provenance) = (call.services.cipher()?, Provenance::of(state, role));
    let usual = if role.kind() == ResourceKind::User {
        call.services.settings().user_token_seconds
    } else {
        call.services.settings().host_token_seconds
    };
    // A limit that was imported from Vault must not be avoidable by logging in here.
    let limit =
        state.annotation(role, VAULT_TOKEN_MAX_TTL).and_then(|one| parse_token_ttl(&one.value));
    let life = call.token_lifetime_seconds.unwrap_or(usual).min(limit.unwrap_or(u32::MAX));
    let session_key = call.extensions.get::<SessionKeyLogin>();
    if call.token_lifetime_seconds.is_some()
        || life != usual
        || !call.token_groups.is_empty()
        || session_key.is_some()
        || call.has_second_factor
    {
        // A cached token of this second may have another lifetime or no groups.
        let now = call.now.seconds();
        let life =
            (now, session_key.map_or(i64::MAX, |key| key.expires_at).min(now + i64::from(life)));
        let parents = session_key.map(|key| std::slice::from_ref(&key.revocation_id));
        let bounds = TokenRestrictions {
            provenance,
            groups: &call.token_groups,
            parents,
            has_second_factor: call.has_second_factor,
            ..Default::default()
        };
        return call
            .services
            .tokens
            .mint_restricted(&cipher, role, key, life, &bounds)
            .await
            .map(Arc::new);
    }
    call.services.tokens.mint(&cipher, role, provenance, key, call.now, life).await
}

/// The token as the client accepts it: JSON, JSON in base64, or a compact JWT.
fn token_response(call: &RequestContext, token: &IssuedToken) -> ApiResponse {
    if accepts(call, ACCEPT.as_str(), JWT) {
        let mut answer = ApiResponse::text(token.compact.clone());
        answer.content_type = Some(HeaderValue::from_static(JWT));
        return answer;
    }
    if accepts(call, ACCEPT_ENCODING.as_str(), "base64") {
        return ApiResponse::text(base64::encode(token.envelope.as_bytes()))
            .header(CONTENT_ENCODING, HeaderValue::from_static("base64"));
    }
    let mut answer = ApiResponse::json_bytes(token.envelope.clone());
    answer.content_type = Some(HeaderValue::from_static("application/json"));
    answer
}

/// Whether a header with a comma-separated list has an item, ignoring its parameters.
fn accepts(call: &RequestContext, header: &str, required: &str) -> bool {
    let items = call.headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
    items.flat_map(|text| text.split(',')).any(|item| {
        item.split(';').next().is_some_and(|name| name.trim().eq_ignore_ascii_case(required))
    })
}
