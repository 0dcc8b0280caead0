//! `/v1/auth/token/…`: looks up, renews and revokes the caller's token, and creates child tokens.
//!
//! A token is stored only once it is extended or revoked. A revocation is kept until the last extension expires.

use conclave_api_core::credentials::access_token::{TokenRestrictions, VerifiedToken};
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_core::settings::TOKEN_SECONDS_MAX;
use conclave_api_core::wire::time::whole_seconds;
use conclave_authn::Registry;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::pki::acme::command::AcmeCommand;
use conclave_domain::model::pki::command::CaCommand;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;
use http::StatusCode;
use serde_json::json;

use super::body::{Fields, answer, login_answer, refused};
use super::caller::{denied, token};
use super::new_token::{self, describe};
use super::renewal;
use crate::token_lifetime::Lifetime;

/// Most tokens that a child descends from. It contains the id of each.
const PARENTS_MAX: usize = 8;

/// When the token expires, in seconds; `None` for one with an API key, which does not.
fn expires_at(caller: &VerifiedToken) -> Option<i64> {
    caller.revocation_id.is_some().then_some(caller.expires_at)
}

fn lifetime(call: &mut RequestContext) -> Result<Lifetime, ApiError> {
    let settings = call.services.settings();
    call.with_view(|view, caller| Ok(Lifetime::of(view.state, &settings, caller.as_subject())))
}

/// The routes that name a token in their body serve only the caller's own, because the cluster keeps no list of tokens.
async fn take_fields_about_own(call: &mut RequestContext) -> Result<Fields, ApiError> {
    let fields = Fields::take(call).await?;
    let own = new_token::accessor(token(call).unwrap_or_default());
    let by_token = fields.text("token").map(|token| new_token::accessor(&token));
    let named = by_token.or_else(|| fields.text("accessor").map(|text| text.to_string()));
    match named {
        Some(named) if named == own => Ok(fields),
        Some(_) => Err(denied(
            "permission denied: a token can only be managed by its holder; send the request with that \
             token, or rotate the role's API key to invalidate all of its tokens",
        )),
        None => Err(refused("missing token or accessor")),
    }
}

pub(crate) async fn show_named(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    take_fields_about_own(call).await?;
    show(call).await
}

pub(crate) async fn show(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    let caller = call.caller()?.clone();
    let period = lifetime(call)?.period.filter(|_| renewal::extension_id(&caller).is_some());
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
        "expire_time": ends.map(|ends| whole_seconds(Timestamp(ends * 1000))),
        "explicit_max_ttl": 0,
        "id": token,
        "issue_time": ends.map(|_| whole_seconds(Timestamp(caller.issued_at * 1000))),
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
    call.with_view(|view, caller| caller.check_password_is_current(view.state))?;
    let parent = call.caller()?.clone();
    let parents: Vec<_> = parent.revocation_ids().cloned().collect();
    if parents.len() > PARENTS_MAX {
        return Err(refused(format!(
            "child tokens can be nested at most {PARENTS_MAX} levels deep; use the token that the \
             login returned"
        )));
    }
    let seconds_max = lifetime(call)?.ttl.min(parent.expires_at - call.now.seconds());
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

pub(crate) async fn renew(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let fields = Fields::take(call).await?;
    renew_with(call, logins, &fields).await
}

pub(crate) async fn renew_named(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let fields = take_fields_about_own(call).await?;
    renew_with(call, logins, &fields).await
}

/// Extends the token as far as its role allows, and returns the time that is left.
async fn renew_with(
    call: &mut RequestContext,
    logins: &Registry,
    fields: &Fields,
) -> Result<ApiResponse, ApiError> {
    let (caller, lifetime) = (call.caller()?.clone(), lifetime(call)?);
    renewal::extend(call, logins, &caller, lifetime, fields.duration("increment")?).await?;
    let extended = call.with_view(|view, caller| Ok(caller.extended_until(view.state)))?;
    // Agents look again after the time that they are told, also at a token that does not end.
    let ends = extended.or(expires_at(&caller));
    let left = ends.map_or(lifetime.ttl, |ends| ends - call.now.seconds());
    let token = token(call).unwrap_or_default();
    Ok(login_answer(call, &describe(token, &caller.role, left, caller.parents.is_some())))
}

pub(crate) async fn revoke_named(call: &mut RequestContext) -> Result<ApiResponse, ApiError> {
    take_fields_about_own(call).await?;
    revoke(call).await
}

/// Invalidates the token, its children and its leases. That is impossible for a token that contains an API key.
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
