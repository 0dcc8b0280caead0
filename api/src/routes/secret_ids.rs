//! `/secret-ids/{account}/host/{id}`: registers, lists and revokes the secret IDs of a host.

use std::time::Duration;

use conclave_api_core::credentials::random::fill_random;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::authorize::require_privilege;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::secret_ids::{RegisteredSecretId, SecretIdRegistration};
use conclave_authn::Registry;
use conclave_domain::access::rbac::is_allowed;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::secret_id::{
    Accessor, NewSecretIds, SECRET_ID_CHARS_MAX, SECRET_ID_CHARS_MIN, SECRET_IDS_MAX, SecretId,
    SecretIdDigest, SecretIdKey,
};
use conclave_domain::rules::secret_id::authorize_change;
use conclave_domain::types::id::RoleId;
use conclave_domain::types::time::Timestamp;
use http::StatusCode;

use super::authn::confirm_caller_could_log_in;

const BODY_BYTES_MAX: usize = 2 << 20;
/// Most accessors in the audit record of a registration. The history has all of them.
const AUDITED_MAX: usize = 20;

pub(crate) async fn list(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let (host, now) = (call.id()?, call.now);
    add_audit_event(call, &host, "list", "listed");
    call.with_view(|view, caller| {
        if !is_allowed(view.state, caller.as_subject(), "update", &host) {
            let _permit = require_privilege(view.state, caller.as_subject(), "read", &host)?;
        }
        let mut found = view.state.secret_ids().of_host(&host);
        found.sort_by_key(|(_, record)| record.created_at);
        let listed: Vec<_> =
            found.into_iter().map(|(key, record)| describe(key, record, now)).collect();
        Ok(ApiResponse::json(&listed))
    })
}

pub(crate) async fn add(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (host, now) = (call.id()?, call.now);
    add_audit_event(call, &host, "add", "added");
    confirm_caller_could_log_in(call, logins).await?;
    authorize(call, &host).await?;
    let new = read_registration(call, &host).await?;
    let (id, actor) = (call.command_id(&[0; 32])?, Actor::Role(call.caller()?.role.clone()));
    call.propose(id, actor, Command::AddSecretIds(new.clone())).await??;
    call.wait_for_index(call.log_index).await?;
    let (registered, has_other_expiry) = call.with_unauthenticated_view(|view| {
        let (mut registered, mut has_other_expiry) = (Vec::new(), false);
        for (_, digest) in &new.digests {
            let found = view.state.secret_ids().with_digest(digest).into_iter().find(|(key, _)| key.host == host);
            let (key, record) = found.ok_or_else(|| {
                let text = "the secret IDs were registered, but one of them has been revoked since; list those of the host to see which remain";
                ApiError::AlreadyApplied(text.to_owned())
            })?;
            has_other_expiry |= record.expires_at != new.expires_at;
            registered.push(describe(key, record, now));
        }
        Ok((registered, has_other_expiry))
    })?;
    if has_other_expiry {
        call.warn("secret IDs that were already registered keep their expiry; to change it, revoke them first");
    }
    let accessors: Vec<_> =
        registered.iter().take(AUDITED_MAX).map(|one| one.accessor.as_str()).collect();
    call.add_audit_detail(&host, "count", &registered.len().to_string());
    call.add_audit_detail(&host, "accessor", &accessors.join(","));
    Ok(ApiResponse::json(&registered))
}

pub(crate) async fn revoke(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let host = call.id()?;
    add_audit_event(call, &host, "revoke", "revoked");
    authorize(call, &host).await?;
    // The error does not quote the parameter, which may be a secret ID by mistake.
    let accessor = call.query.non_blank("accessor").and_then(Accessor::parse).ok_or_else(|| {
        let text =
            "'accessor' must be 32 hexadecimal digits; list the host's secret IDs to find it";
        ApiError::InvalidArgument(text.to_owned())
    })?;
    let key = SecretIdKey { host, accessor };
    let id = call.command_id(&[0; 32])?;
    call.check_write(|view, _| {
        if view.state.secret_ids().get(&key).is_some() || view.state.stored_reply(&id).is_some() {
            return Ok(());
        }
        Err(ApiError::RecordMissing {
            kind: "secret ID".to_owned(),
            account: key.host.account().to_string(),
            identifier: accessor.to_string(),
        })
    })
    .await?;
    call.add_audit_detail(&key.host, "accessor", &accessor.to_string());
    let actor = Actor::Role(call.caller()?.role.clone());
    call.propose(id, actor, Command::RevokeSecretId(key)).await??;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}

async fn authorize(call: &mut RequestContext, host: &RoleId) -> Result<(), ApiError> {
    call.check_write(|view, caller| {
        authorize_change(view.state, Some(caller.as_subject()), host).map_err(ApiError::from)
    })
    .await
}

/// Errors never quote the body, because it contains secrets.
async fn read_registration(
    call: &mut RequestContext,
    host: &RoleId,
) -> Result<NewSecretIds, ApiError> {
    let body = call.take_body(BODY_BYTES_MAX).await?;
    let SecretIdRegistration { secret_ids, ttl } = call.parse_json(&body).map_err(|error| {
        ApiError::InvalidArgument(format!(
            "the request body is invalid at line {}, column {}; send a JSON object with \
             'secret_ids', an array of strings, and optionally 'ttl', a number of seconds",
            error.line(),
            error.column()
        ))
    })?;
    if !(1..=SECRET_IDS_MAX).contains(&secret_ids.len()) {
        return Err(ApiError::InvalidArgument(format!(
            "'secret_ids' must have 1 to {SECRET_IDS_MAX} items, got {}",
            secret_ids.len()
        )));
    }
    if ttl == Some(0) {
        let text =
            "'ttl' must be at least 1 second, got 0; omit it for secret IDs that do not expire";
        return Err(ApiError::InvalidArgument(text.to_owned()));
    }
    let mut digests = Vec::new();
    for (at, value) in secret_ids.iter().enumerate() {
        // A login trims its fields, too.
        let value = value.0.trim();
        let length = value.chars().count();
        if !(SECRET_ID_CHARS_MIN..=SECRET_ID_CHARS_MAX).contains(&length) {
            return Err(ApiError::InvalidArgument(format!(
                "secret ID number {} must have {SECRET_ID_CHARS_MIN} to {SECRET_ID_CHARS_MAX} \
                 characters, got {length}; give the application a new one from `conclave app \
                 secret-id add HOST --generate`",
                at + 1
            )));
        }
        let mut accessor = [0; 16];
        fill_random(&mut accessor)?;
        digests.push((Accessor(accessor), SecretIdDigest::of(host.account(), value)));
    }
    let expires_at = ttl.map(|seconds| call.now.after(Duration::from_secs(seconds.into())));
    Ok(NewSecretIds { host: host.clone(), digests, expires_at })
}

fn describe(key: &SecretIdKey, record: &SecretId, now: Timestamp) -> RegisteredSecretId {
    RegisteredSecretId {
        accessor: key.accessor.to_string(),
        created_at: whole_seconds(record.created_at),
        expires_at: record.expires_at.map(whole_seconds),
        expired: record.is_expired(now),
    }
}

fn add_audit_event(call: &mut RequestContext, host: &RoleId, operation: &'static str, did: &str) {
    let user = call.user();
    call.add_audit_event(
        "secret-id",
        operation,
        vec![("resource".into(), host.to_text())],
        format!("{user} {did} secret IDs of {host}"),
        format!("{user} failed to {operation} secret IDs of {host}"),
    );
}
