//! `PUT` and `GET /authn/{account}/api_key`: rotates a role's API key, or returns its age.

use conclave_api_core::audit::AuditEvent;
use conclave_api_core::credentials::api_keys::{new_api_key, seal_api_key};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::{ApiResponse, into_wiped_bytes};
use conclave_api_core::wire::time;
use conclave_api_types::authn::KeyAge;
use conclave_authn::{Registry, UNKNOWN_ROLE, basic_credentials};
use conclave_domain::access::rbac::{self, Subject};
use conclave_domain::model::command::{Actor, Command, Proof};
use conclave_domain::model::records::Digest;
use conclave_domain::state::State;
use conclave_domain::types::id::{Id, RoleId};
use zeroize::Zeroizing;

use super::password::INSUFFICIENT_CREDENTIALS;
use super::{attempted_role, confirm_caller_could_log_in, verify_basic_auth};

/// Who accesses whose key, and with which proof.
struct KeyAccess {
    caller: RoleId,
    target: RoleId,
    proof: Proof,
}

pub(crate) async fn rotate(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    push_audit_event(call, "rotate", "rotated", "rotate");
    if call.needs_reauthentication() {
        return Err(ApiError::ReauthenticationRequired);
    }
    confirm_caller_could_log_in(call, logins).await?;
    let entitled = authorize(call, logins).await?;
    update_audit_event(call, &entitled, "rotated", "rotate");
    let services = call.services.clone();
    let cipher = services.cipher()?;
    let fresh = new_api_key()?;
    let key = seal_api_key(&cipher, &entitled.target, &fresh)?;
    let id = call.command_id(&[0; 32])?;
    let command =
        Command::RotateApiKey { role: entitled.target.clone(), key, proof: entitled.proof };
    call.propose(id, Actor::Role(entitled.caller), command).await??;
    let key = call.created_api_key(&cipher, &id, &entitled.target, fresh).await?;
    Ok(ApiResponse::text(into_wiped_bytes(Zeroizing::new(key.as_bytes().to_vec()))))
}

pub(crate) async fn show(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    push_audit_event(call, "show", "fetched the age of", "fetch the age of");
    let entitled = authorize(call, logins).await?;
    update_audit_event(call, &entitled, "fetched the age of", "fetch the age of");
    let rotated_at = call.with_unauthenticated_view(|view| {
        Ok(view.state.credential(&entitled.target).map(|credential| credential.rotated_at))
    })?;
    let timestamp = rotated_at.map_or_else(String::new, time::whole_seconds);
    Ok(ApiResponse::json(&KeyAge { role: entitled.target.to_string(), timestamp }))
}

/// Adds the audit event before any check, with what is known by then.
fn push_audit_event(call: &mut RequestContext, operation: &'static str, did: &str, tried: &str) {
    let account = call.params.account.clone();
    let who = match (basic_credentials(call), &call.principal) {
        (Some((login, _)), _) => attempted_role(account.as_ref(), &login),
        (None, Some(caller)) => caller.role_text.clone(),
        (None, None) => UNKNOWN_ROLE.to_owned(),
    };
    let subject = match call.query.non_blank("role") {
        Some(named) => Id::parse(named, account.as_ref())
            .map_or_else(|_no_id| named.to_owned(), |role| role.to_string()),
        None => who.clone(),
    };
    call.audit_events.push(AuditEvent {
        message_id: "api-key",
        operation: operation.into(),
        user: Some(who.clone()),
        subject: vec![("role".into(), subject.clone())],
        success_message: format!("{who} successfully {did} the api key for {subject}"),
        failure_message: format!("{who} failed to {tried} the api key for {subject}"),
        ..AuditEvent::default()
    });
}

fn update_audit_event(call: &mut RequestContext, entitled: &KeyAccess, did: &str, tried: &str) {
    let Some(event) = call.audit_events.first_mut() else { return };
    let whose = if entitled.caller == entitled.target {
        "their API key".to_owned()
    } else {
        format!("the api key for {}", entitled.target)
    };
    event.user = Some(entitled.caller.to_string());
    event.subject = vec![("role".into(), entitled.target.to_string())];
    event.success_message = format!("{} successfully {did} {whose}", entitled.caller);
    event.failure_message = format!("{} failed to {tried} {whose}", entitled.caller);
}

/// Checks access by the table in the contract's section on API keys.
async fn authorize(call: &mut RequestContext, logins: &Registry) -> Result<KeyAccess, ApiError> {
    let account = call.account()?.clone();
    let (caller, proven) = if let Some(caller) = &call.principal {
        (caller.role.clone(), None)
    } else {
        let proven = verify_basic_auth(call, logins, &account).await?;
        (proven.role, Some(proven.api_key_digest))
    };
    let named = call.query.non_blank("role").map(str::to_owned);
    let target = match &named {
        None => caller.clone(),
        Some(text) => match Id::parse(text, Some(&account)) {
            Ok(id) => id,
            Err(error @ conclave_domain::types::id::IdError::TooFewTokens(_)) => {
                return Err(error.into());
            }
            Err(_names_nothing) => return Err(ApiError::credential_missing(text, &caller)),
        },
    };
    if proven.is_some() {
        call.with_unauthenticated_view(|view| {
            check_access(view.state, (&caller).into(), &target, proven.as_ref())
        })?;
    } else {
        call.with_view(|view, caller| {
            check_access(view.state, caller.as_subject(), &target, None)
        })?;
    }
    let proof = proven.map_or(Proof::Token, Proof::Credentials);
    Ok(KeyAccess { caller, target, proof })
}

fn check_access(
    state: &State,
    caller: Subject<'_>,
    target: &RoleId,
    proven: Option<&Digest>,
) -> Result<(), ApiError> {
    let missing = || ApiError::credential_missing(&target.to_string(), caller.role);
    // This comes first, whatever the proof.
    if state.role(target).is_none() {
        return Err(missing());
    }
    match (proven, caller.role == target) {
        (Some(_), true) => return Ok(()),
        (Some(_), false) => return Err(ApiError::UNAUTHENTICATED),
        (None, true) => return Err(ApiError::Unauthorized(INSUFFICIENT_CREDENTIALS)),
        (None, false) => {}
    }
    if !rbac::is_visible(state, caller, target) {
        return Err(missing());
    }
    if !rbac::is_allowed(state, caller, "update", target) {
        return Err(ApiError::FORBIDDEN);
    }
    if target.kind().has_credentials() {
        return Ok(());
    }
    if rbac::is_allowed(state, caller, "read", target) {
        return Err(ApiError::FORBIDDEN);
    }
    Err(ApiError::MethodNotAllowed(format!(
        "CONJ00126E Role '{target}' is not applicable for key rotation"
    )))
}
