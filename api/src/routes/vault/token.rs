//! `/v1/auth/token/…`: looks up, renews and revokes the caller's token, and creates child tokens.
//!
//! A token is stored only once it is extended or revoked. Leases and periods share one record of the extension. A
//! revocation is kept until the last extension expires.

use conclave_api_core::credentials::access_token::{TokenRestrictions, VerifiedToken};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::settings::TOKEN_SECONDS_MAX;
use conclave_authn::Registry;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::lease::{LeaseCommand, TokenId};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::rules::lease::{
    EXTENSIONS_MAX, EXTENSIONS_PER_ROLE_MAX, has_room_for_extension,
};
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use serde_json::json;

use super::body::{Fields, answer, login_answer, refused};
use super::caller::token;
use super::new_token::{self, describe, ttl_seconds};

/// Most tokens that a child descends from. It contains the id of each.
const PARENTS_MAX: usize = 8;
/// A periodic token is extended if that gains this long, or a tenth of its period.
const PERIOD_SLACK_SECONDS: i64 = 60;

/// When the token expires, in seconds; `None` for one with an API key, which does not.
fn expires_at(caller: &VerifiedToken) -> Option<i64> {
    caller.revocation_id.is_some().then_some(caller.expires_at)
}

/// The period of the caller's token, in seconds. A token that names no source has none, or it could outlive that
/// source forever.
fn period(call: &mut RequestContext) -> Result<Option<i64>, ApiError> {
    call.with_view(|view, caller| {
        Ok(caller
            .extension_id()
            .filter(|_| caller.source.is_some())
            .and_then(|_| new_token::period(view.state, &caller.role, &caller.groups)))
    })
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let caller = call.caller()?.clone();
    let period = period(call)?;
    let token = token(call).unwrap_or_default();
    let ends = expires_at(&caller);
    let left = ends.map_or(0, |ends| (ends - call.now.seconds()).max(0));
    let login = caller.role.to_login();
    let mut data = json!({
        "accessor": new_token::accessor(token),
        "creation_time": caller.issued_at,
        "creation_ttl": ends.map_or(0, |_| caller.signed_expires_at - caller.issued_at),
        "display_name": login,
        "entity_id": caller.role.to_string(),
        "expire_time": ends.map(|ends| conclave_api_core::wire::time::whole_seconds(Timestamp(ends * 1000))),
        "explicit_max_ttl": 0,
        "id": token,
        "meta": new_token::metadata(&login),
        "num_uses": 0,
        "orphan": caller.parents.is_none(),
        "path": "auth/approle/login",
        "policies": [login],
        "renewable": ends.is_some() && caller.parents.is_none(),
        "ttl": left,
        "type": "batch",
    });
    if let Some(period) = period {
        data["period"] = json!(period);
    }
    Ok(answer(call, &data))
}

/// Creates a child token, which has the caller's role, groups and address restriction. Nothing is stored.
pub(crate) async fn create(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let fields = Fields::take(call).await?;
    if !fields.list("policies").is_empty() {
        return Err(refused(
            "policies is not supported, because a token has all privileges of its role; remove \
             the field, or log in as a role with fewer privileges",
        ));
    }
    let parent = call.caller()?.clone();
    let parents: Vec<_> = parent.revocation_ids().cloned().collect();
    if parents.len() > PARENTS_MAX {
        return Err(refused(format!(
            "child tokens can be nested at most {PARENTS_MAX} levels deep; use the token that the \
             login returned"
        )));
    }
    let seconds_max = ttl_seconds(call).min(parent.expires_at - call.now.seconds());
    let limits = [fields.duration("ttl")?, fields.duration("explicit_max_ttl")?];
    let requested = limits.into_iter().flatten().min();
    let seconds = requested.map_or(seconds_max, |ttl| ttl.as_secs().try_into().unwrap_or(i64::MAX));
    if seconds > seconds_max {
        call.warn(format!("the requested TTL was capped at {seconds_max} seconds"));
    }
    let restrictions = TokenRestrictions {
        cidr: &parent.cidr,
        groups: &parent.groups,
        parents: Some(&parents),
        secret_id: parent.secret_id,
        source: parent.source.as_ref(),
        has_second_factor: parent.has_second_factor,
        ..TokenRestrictions::default()
    };
    new_token::issue(call, &parent.role, seconds.max(1).min(seconds_max), restrictions).await
}

/// Extends the token if it is periodic or its leases need it, and returns the time that is left.
pub(crate) async fn renew(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    // No field is read, so `increment` is reported as ignored.
    Fields::take(call).await?;
    let caller = call.caller()?.clone();
    extend(call, logins, &caller).await?;
    let extended = call.with_view(|view, caller| Ok(caller.extended_until(view.state)))?;
    // Agents look again after the time that they are told, also at a token that does not end.
    let ends = extended.or(expires_at(&caller));
    let left = ends.map_or(ttl_seconds(call), |ends| ends - call.now.seconds());
    let token = token(call).unwrap_or_default();
    Ok(login_answer(call, &describe(token, &caller.role, left, caller.parents.is_some())))
}

/// Writes to the log only if an extension is due, so that other renewals need no leader.
async fn extend(
    call: &mut RequestContext,
    logins: &Registry,
    caller: &VerifiedToken,
) -> Result<(), ApiError> {
    let Some(token) = caller.extension_id() else { return Ok(()) };
    let Some(ttl) = due_ttl(call, caller, token)? else { return Ok(()) };
    let now = call.now;
    if call.services.check_takes_writes().is_err() {
        call.warn("the token was not extended because this node is read-only; use a voter");
        return Ok(());
    }
    // The log does not see the credential, so it is checked on a confirmed view, as for any write.
    call.write_barrier().await?;
    if !call.with_view(|view, _| Ok(logins.verifier.is_login_allowed(view.state, caller)))? {
        call.warn(
            "the token was not extended because the login that returned it is no longer allowed; log in again",
        );
        return Ok(());
    }
    let until = Timestamp((now.seconds() + ttl) * 1000);
    let command = LeaseCommand::ExtendToken { token, until };
    let command = Command::Lease { now: call.services.lease_port()?.now(), command };
    let request_id = call.command_id(&sha256(&token.0))?;
    // If the period or the last lease has ended meanwhile, the token keeps its expiry.
    let _reply = call.propose(request_id, Actor::Role(caller.role.clone()), command).await?;
    call.wait_for_index(call.log_index).await
}

/// The TTL to which the token must be reset now, if any.
fn due_ttl(
    call: &mut RequestContext,
    caller: &VerifiedToken,
    token: TokenId,
) -> Result<Option<i64>, ApiError> {
    let (now, ttl) = (call.now, ttl_seconds(call));
    if let Some(period) = period(call)? {
        let gain = now.seconds() + period - caller.expires_at;
        if gain < (period / 10).clamp(1, PERIOD_SLACK_SECONDS) {
            return Ok(None);
        }
        if call
            .with_view(|view, _| Ok(has_room_for_extension(view.state, &caller.role, token, now)))?
        {
            return Ok(Some(period));
        }
        call.warn(format!(
            "the token's period was not applied because its role has {EXTENSIONS_PER_ROLE_MAX} \
             extended tokens, or the cluster has {EXTENSIONS_MAX}; log in again before the token expires"
        ));
    }
    let is_due = (caller.expires_at * 1000 - now.0) * 2 < ttl * 1000
        && call.with_view(|view, _| Ok(view.state.leases().sustains(token, &caller.role, now)))?;
    Ok(is_due.then_some(ttl))
}

/// Invalidates the token and its children. That is impossible for a token that contains an API key.
pub(crate) async fn revoke(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let caller = call.caller()?.clone();
    let id = caller.revocation_id.clone().ok_or_else(|| {
        refused(
            "this token contains an API key and cannot be revoked; rotate the API key to \
             invalidate it",
        )
    })?;
    let request_id = call.command_id(&sha256(&id.value))?;
    // The revocation must outlast an extension that is committed after this request's view was taken. The log ensures
    // that only from the feature level that has periodic tokens.
    let margin = caller.extension_id().map_or(0, |_| i64::from(TOKEN_SECONDS_MAX));
    let expires_at = Timestamp((caller.expires_at + margin) * 1000);
    let command = AcmeCommand::SpendToken { id, expires_at };
    let command = Command::ServiceCa(CaCommand::Acme(Box::new(command)));
    call.propose(request_id, Actor::Role(caller.role.clone()), command).await??;
    Ok(ApiResponse::empty(StatusCode::NO_CONTENT))
}
