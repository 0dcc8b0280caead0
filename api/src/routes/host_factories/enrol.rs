//! `POST /host_factories/hosts`: creates a host for the holder of a host factory token, or a new
//! API key if the factory already has that host.
//!
//! The token is in the header in plain text, not in base64; access tokens are not accepted.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::api_keys::{api_key_digest, new_api_key, seal_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::wire::query::Query;
use conclave_api_core::wire::{documents, json, time};
use conclave_authn::UNKNOWN_ROLE;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::model::records::Digest;
use conclave_domain::rules::host_factory::{self, EnrolmentKind};
use conclave_domain::types::digest::sha256;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use http::StatusCode;
use zeroize::Zeroizing;

/// Space for the key and its field name in the response.
const KEY_FIELD_BYTES: usize = 96;

/// Audit reason when the token has no uses left.
const USED_UP: &str = "the host factory token has no uses left";
/// Audit reason when the token was valid here, but not any more when the log applied the command.
const NO_LONGER_VALID: &str =
    "the host factory token expired, was revoked or reached its use limit during the request";

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    call.audit_events.push(AuditEvent {
        message_id: "host-factory",
        operation: "create-host".into(),
        user: Some(UNKNOWN_ROLE.to_owned()),
        success_message: "enrolled a host".to_owned(),
        failure_message: "tried to enroll a host".to_owned(),
        ..AuditEvent::default()
    });
    let Some(token) = token_digest(call) else {
        call.audit_reason = Some("no host factory token".into());
        return Err(ApiError::UNAUTHENTICATED);
    };
    let (now, from) = (call.now, call.client_ip);
    let known = call.with_unauthenticated_view(|view| {
        let known = view.state.host_factory_token(&token);
        let known = known.filter(|known| known.is_valid_for(now, Some(from)));
        Ok(known.map(|known| (known.factory.clone(), known.is_used_up(), known.expires_at)))
    })?;
    let Some((factory, is_used_up, expires_at)) = known else {
        call.audit_reason = Some(
            "the host factory token is unknown, expired, or not valid from this address".into(),
        );
        return Err(ApiError::UNAUTHENTICATED);
    };
    // This request may be a retry of the last use; the log knows.
    if is_used_up && !call.has_idempotency_key() {
        call.audit_reason = Some(USED_UP.into());
        return Err(ApiError::UNAUTHENTICATED);
    }
    let params = call.take_params().await?;
    let host = host_id(&factory, &params, call)?;
    // The offboarding report finds the token's creator by it.
    if let Some(event) = call.audit_events.first_mut() {
        event.subject.push(("expiration".into(), time::whole_seconds(expires_at)));
    }
    let requested = annotations(&params);
    let annotations = call.with_unauthenticated_view(|view| {
        let kind =
            host_factory::validate_enrolment(view.state, &factory, &host).map_err(to_api_error)?;
        match host_factory::validate_requested_annotations(view.state, &factory, &requested) {
            Ok(()) => Ok(requested),
            // An existing host keeps its annotations, but it may be deleted before the log applies the command.
            Err(_) if kind == EnrolmentKind::Existing => Ok(Vec::new()),
            Err(rejection) => Err(to_api_error(rejection)),
        }
    })?;
    let cipher = call.services.cipher()?;
    let fresh = new_api_key()?;
    let key = seal_api_key(&cipher, &host, &fresh)?;
    let id = call.command_id(&request_digest(&token, &params))?;
    let command = Command::EnrolHost { token, host: host.clone(), key, annotations };
    let done = call.propose(id, Actor::Role(factory), command).await?;
    if done == Err(Rejection::Unauthenticated) {
        call.audit_reason = Some(if is_used_up { USED_UP } else { NO_LONGER_VALID }.into());
    }
    done.map_err(to_api_error)?;
    let key = call.created_api_key(&cipher, &id, &host, fresh).await?;
    // The document is read from this node, which may be behind the leader.
    call.wait_for_index(call.log_index).await?;
    let document = call.with_unauthenticated_view(|view| {
        let document = documents::resource(view.state, &host, now).map(|one| json::to_vec(&one));
        document.ok_or_else(|| ApiError::not_found(&host))
    })?;
    Ok(response(&document, &key))
}

/// The digest of the token in the header.
fn token_digest(call: &RequestContext) -> Option<Digest> {
    let header = call.authorization()?.strip_prefix(b"Token token=\"")?;
    let end = header.iter().position(|byte| *byte == b'"')?;
    let token = header[..end].trim_ascii();
    (!token.is_empty()).then(|| api_key_digest(token))
}

/// The requested host, by its literal id.
fn host_id(
    factory: &RoleId,
    params: &Query,
    call: &mut RequestContext,
) -> Result<RoleId, ApiError> {
    let id = params.non_blank("id").unwrap_or_default().to_owned();
    let named = format!("{}:host:{id}", factory.account());
    if let Some(event) = call.audit_events.first_mut() {
        event.user = Some(factory.to_string());
        event.subject = vec![("role".into(), named.clone())];
        event.success_message = format!("{factory} enrolled host {named}");
        event.failure_message = format!("{factory} tried to enroll host {named}");
    }
    if id.is_empty() {
        return Err(ApiError::ParameterMissing { name: "id" });
    }
    Id::new(factory.account().clone(), ResourceKind::Host, &id)
        .map_err(|_too_long| ApiError::InvalidArgument(format!("Invalid id: {id}")))
}

/// `annotations[k]=v`, the last of each name.
fn annotations(params: &Query) -> Vec<(String, String)> {
    let mut found = std::collections::BTreeMap::new();
    for (name, value) in params.entries("annotations") {
        if !name.is_empty() && !name.contains(['[', ']', '\0']) {
            found.insert(name.to_owned(), value.to_owned());
        }
    }
    found.into_iter().collect()
}

/// Distinguishes this request from others with the same idempotency key.
fn request_digest(token: &Digest, params: &Query) -> [u8; 32] {
    let mut text = token.0.to_vec();
    text.extend_from_slice(params.canonical_text().as_bytes());
    sha256(&text)
}

fn to_api_error(rejection: Rejection) -> ApiError {
    if let Rejection::Invalid(reason) = rejection {
        ApiError::InvalidArgument(reason.into())
    } else {
        rejection.into()
    }
}

/// The host's document with its key, zeroized after sending.
fn response(document: &[u8], key: &str) -> ApiResponse {
    let mut body = Zeroizing::new(Vec::with_capacity(document.len() + key.len() + KEY_FIELD_BYTES));
    body.extend_from_slice(document.strip_suffix(b"}").unwrap_or(document));
    body.extend_from_slice(b",\"api_key\":");
    json::write(&mut body, &key);
    body.push(b'}');
    ApiResponse::json_bytes(into_wiped_bytes(body)).status(StatusCode::CREATED)
}
