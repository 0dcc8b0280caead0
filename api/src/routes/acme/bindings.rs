//! `POST /acme/{account}/bindings` lets ACME clients register for a host, `DELETE …/{kid}` no longer.

use std::time::Duration;

use conclave_api_core::credentials::access_token::{TokenError, VerifiedToken};
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::Secret;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::REPLACED;
use conclave_api_core::request::repetition::already_applied;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::base64;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::certificates;
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::event::Event;
use conclave_domain::model::feature_level;
use conclave_domain::model::pki::acme::command::{AcmeCommand, AcmeEvent};
use conclave_domain::model::pki::acme::records::{AcmeBinding, AcmeId};
use conclave_domain::model::pki::command::{CaCommand, CaEvent};
use conclave_domain::model::records::{Digest, RequestId};
use conclave_domain::state::State;
use conclave_domain::types::duration;
use conclave_domain::types::id::{Id, ResourceKind, RoleId};
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use http::header::{CACHE_CONTROL, HeaderValue};

use super::signed::{fill_random_argument, random_id};

const LIFE: Duration = Duration::from_hours(24);
const LIFE_MAX: Duration = Duration::from_hours(24 * 365);

/// The host that a binding is for: the caller, if none is named.
pub(super) fn host(call: &RequestContext, named: Option<&str>) -> Result<RoleId, ApiError> {
    let account = call.account()?.clone();
    let Some(named) = named else { return Ok(call.caller()?.role.clone()) };
    let id = named.strip_prefix("host/").unwrap_or(named);
    match named.parse::<RoleId>() {
        Ok(role) => Ok(role),
        Err(_) => Ok(Id::new(account, ResourceKind::Host, id)?),
    }
}

/// A host may manage its own bindings and accounts, others need `update` on the host.
pub(super) fn require_right(
    state: &State,
    caller: Subject<'_>,
    host: &RoleId,
) -> Result<(), ApiError> {
    if caller.role == host {
        return Ok(());
    }
    require_privilege(state, caller, "update", host).map(drop)
}

/// The API key with which a host's own binding ends. An access token outlives the key that it was obtained with, so
/// it could otherwise replace the bindings that a rotation has just removed.
fn key_of_caller(state: &State, caller: &VerifiedToken) -> Result<Option<Digest>, ApiError> {
    if state.feature_level() < feature_level::REVOCATION {
        return Ok(None);
    }
    let stored = state.credential(&caller.role).filter(|stored| caller.is_based_on(stored));
    let refused = || ApiError::credential(TokenError::Invalid.into(), REPLACED);
    Ok(Some(stored.ok_or_else(refused)?.api_key_digest))
}

pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = call.user();
    let params = call.take_params().await?;
    let host = host(call, params.non_blank("host"))?;
    call.add_audit_event(
        "certificate",
        "bind",
        vec![("role".into(), host.to_string())],
        format!("{user} created an ACME binding for {host}"),
        format!("{user} failed to create an ACME binding for {host}"),
    );
    if host.kind() != ResourceKind::Host {
        return Err(ApiError::Unprocessable(format!(
            "{host} is not a host; specify a host in the 'host' parameter"
        )));
    }
    if host.account() != call.account()? {
        return Err(ApiError::not_found(&host));
    }
    let count = params.non_blank("uses").map_or(Ok(1), str::parse::<u32>);
    let count = count
        .ok()
        .filter(|count| *count > 0)
        .ok_or_else(|| ApiError::InvalidArgument("'uses' must be a positive number".to_owned()))?;
    let life = params.non_blank("ttl").map_or(Some(LIFE), duration::parse);
    let life = life.filter(|life| !life.is_zero() && *life <= LIFE_MAX).ok_or_else(|| {
        ApiError::InvalidArgument(
            "'ttl' must be a duration of at most one year, such as P1D".to_owned(),
        )
    })?;
    let is_own = call.caller()?.role == host;
    let checked = call.check_write(|view, caller| {
        require_right(view.state, caller.as_subject(), &host)?;
        if is_own { key_of_caller(view.state, caller) } else { Ok(None) }
    });
    let own_key = checked.await?;
    let id = AcmeId::new(call.account()?.clone(), &random_id()?, !is_own);
    let mut key = zeroize::Zeroizing::new([0; 32]);
    fill_random_argument(&mut *key)?;
    let sealed = call.services.cipher()?;
    let sealed = sealed.seal_labelled(&id.binding_label(), &Secret::new(key.to_vec()));
    let sealed = sealed.map_err(|fault| {
        ApiError::Internal(format!("cannot encrypt the external account binding: {fault}"))
    })?;
    let expires_at =
        Timestamp(call.now.0 + i64::try_from(life.as_millis()).unwrap_or(i64::MAX / 2));
    let binding = AcmeBinding { host, key: sealed, uses_left: count, expires_at };
    let command = match own_key {
        Some(key) => AcmeCommand::AddOwnBinding { id: id.clone(), binding, api_key_digest: key.0 },
        None => AcmeCommand::AddBinding { id: id.clone(), binding },
    };
    let command_id = submit(call, command).await?;
    if call.has_idempotency_key() {
        call.wait_for_index(call.log_index).await?;
        let created = call.events_of_command(&command_id)?.into_iter().find_map(created_binding);
        if created.as_ref() != Some(&id) {
            return repeated_response(call, created);
        }
    }
    Ok(response(id, &*key, expires_at))
}

fn created_binding(event: Event) -> Option<AcmeId> {
    let Event::ServiceCa(event) = event else { return None };
    let CaEvent::Acme(AcmeEvent::BindingSet { id, .. }) = *event else { return None };
    Some(id)
}

/// The binding that the first attempt of this request created, while it can be used.
fn repeated_response(
    call: &mut RequestContext,
    created: Option<AcmeId>,
) -> Result<ApiResponse, ApiError> {
    let gone = || already_applied("the external account binding");
    let (id, now) = (created.ok_or_else(gone)?, call.now);
    let binding = call.with_view(|view, caller| {
        let found = view.state.service_cas().acme().binding(&id);
        let usable = found.filter(|found| found.uses_left > 0 && found.expires_at > now);
        let binding = usable.ok_or_else(gone)?;
        require_right(view.state, caller.as_subject(), &binding.host)?;
        Ok(binding.clone())
    })?;
    #[expect(clippy::disallowed_methods, reason = "the caller has created this key")]
    let opened = call.services.cipher()?.open_labelled(&id.binding_label(), &binding.key);
    let key = opened.map_err(|fault| {
        ApiError::Internal(format!("cannot decrypt the external account binding: {fault}"))
    })?;
    Ok(response(id, key.expose_secret(), binding.expires_at))
}

fn response(id: AcmeId, key: &[u8], expires_at: Timestamp) -> ApiResponse {
    let document = certificates::AcmeBinding {
        kid: id.id,
        hmac_key: base64::encode_url(key).into(),
        expires: whole_seconds(expires_at),
    };
    ApiResponse::secret_json(&document)
        .status(StatusCode::CREATED)
        .header(CACHE_CONTROL, HeaderValue::from_static("no-store"))
}

pub(crate) async fn delete(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let user = call.user();
    let id = call.params.login.clone().unwrap_or_default();
    call.add_audit_event(
        "certificate",
        "unbind",
        vec![("binding".into(), id.clone())],
        format!("{user} removed the ACME binding {id}"),
        format!("{user} failed to remove the ACME binding {id}"),
    );
    let id = AcmeId { account: call.account()?.clone(), id };
    call.check_write(|view, caller| {
        let found = view.state.service_cas().acme().binding(&id).ok_or(ApiError::NOT_FOUND)?;
        require_right(view.state, caller.as_subject(), &found.host)
    })
    .await?;
    submit(call, AcmeCommand::RemoveBinding { id }).await?;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn submit(
    call: &mut RequestContext,
    command: AcmeCommand,
) -> Result<RequestId, ApiError> {
    let actor = Actor::Role(call.caller()?.role.clone());
    let command = Command::ServiceCa(CaCommand::Acme(Box::new(command)));
    let id = call.command_id(&[0; 32])?;
    call.propose(id, actor, command).await??;
    Ok(id)
}
