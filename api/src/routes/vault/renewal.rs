//! Extends a Vault token. The log is written only if that gains time, so other renewals need no leader.

use std::time::Duration;

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_authn::Registry;
use conclave_domain::model::annotation::VAULT_TOKEN_MAX_TTL;
use conclave_domain::model::annotation::value::TOKEN_TTL_SECONDS_MAX;
use conclave_domain::model::command::{Actor, Command};
use conclave_domain::model::lease::{LeaseCommand, TokenId};
use conclave_domain::rules::lease::{
    EXTENSIONS_MAX, EXTENSIONS_PER_ROLE_MAX, has_room_for_extension,
};
use conclave_domain::state::State;
use conclave_domain::types::digest::sha256;
use conclave_domain::types::time::Timestamp;

use crate::token_lifetime::{Lifetime, Maximum};

/// A token is extended if that gains this long, or a tenth of the requested TTL, or reaches the maximum.
const SLACK_SECONDS: i64 = 60;

/// The ID of a token that can be extended. One that names no source cannot, or it could outlive that source.
pub(super) fn extension_id(caller: &VerifiedToken) -> Option<TokenId> {
    caller.extension_id().filter(|_| caller.source.is_some())
}

/// What a renewal does.
#[derive(Default)]
struct Plan {
    /// The new expiry, in seconds.
    until: Option<i64>,
    warning: Option<String>,
}

impl Plan {
    fn refused(reason: &str) -> Self {
        Self { until: None, warning: Some(format!("the token was not extended because {reason}")) }
    }
}

/// Whatever prevents an extension is a warning, because clients discard a token whose renewal fails.
pub(super) async fn extend(
    call: &mut RequestContext,
    logins: &Registry,
    caller: &VerifiedToken,
    lifetime: Lifetime,
    increment: Option<Duration>,
) -> Result<(), ApiError> {
    let Some(token) = caller.extension_id() else { return Ok(()) };
    let increment = increment.map(|one| {
        i64::from(one.as_secs().try_into().unwrap_or(u32::MAX).min(TOKEN_TTL_SECONDS_MAX))
    });
    let now = call.now;
    let Plan { until, warning } =
        call.with_view(|view, _| Ok(plan(view.state, (caller, token), lifetime, increment, now)))?;
    let failure = match until {
        Some(until) => commit(call, logins, caller, token, until).await?,
        None => None,
    };
    if let Some(warning) = failure.and_then(|reason| Plan::refused(reason).warning).or(warning) {
        call.warn(warning);
    }
    Ok(())
}

fn plan(
    state: &State,
    (caller, token): (&VerifiedToken, TokenId),
    lifetime: Lifetime,
    increment: Option<i64>,
    now: Timestamp,
) -> Plan {
    let requested = lifetime.period.or(increment).unwrap_or(lifetime.ttl);
    let can_extend = extension_id(caller).is_some() && lifetime.is_supported(state);
    let maximum = match lifetime.maximum {
        Maximum::Seconds(seconds) if can_extend => seconds,
        Maximum::Unlimited if can_extend => i64::MAX,
        Maximum::WhileLeased if state.leases().sustains(token, &caller.role, now) => {
            let is_due = (caller.expires_at * 1000 - now.0) * 2 < lifetime.ttl * 1000;
            return Plan { until: is_due.then(|| now.seconds() + lifetime.ttl), warning: None };
        }
        Maximum::Seconds(_) | Maximum::Unlimited => {
            return Plan::refused(
                "it was issued before the cluster was fully upgraded; log in again",
            );
        }
        Maximum::FirstTtl | Maximum::WhileLeased => {
            return Plan::refused(&format!(
                "its role has no number of seconds in {VAULT_TOKEN_MAX_TTL}; log in again before it expires"
            ));
        }
    };
    let (wanted, latest) = (now.seconds() + requested, caller.issued_at.saturating_add(maximum));
    let until = wanted.min(latest);
    let gain_min = if until == latest { 1 } else { (requested / 10).clamp(1, SLACK_SECONDS) };
    let is_due = until - caller.expires_at >= gain_min;
    // The limits must not end the leases of a token.
    if is_due
        && !has_room_for_extension(state, &caller.role, token, now)
        && !state.leases().sustains(token, &caller.role, now)
    {
        return Plan::refused(&format!(
            "its role has {EXTENSIONS_PER_ROLE_MAX} extended tokens, or the cluster has {EXTENSIONS_MAX}; log in \
             again before it expires"
        ));
    }
    let warning = (wanted > latest).then(|| {
        format!("TTL of {requested}s exceeded the effective max_ttl of {maximum}s; TTL value is capped accordingly")
    });
    Plan { until: is_due.then_some(until), warning }
}

/// Returns why the token keeps its expiry, if it does.
async fn commit(
    call: &mut RequestContext,
    logins: &Registry,
    caller: &VerifiedToken,
    token: TokenId,
    until: i64,
) -> Result<Option<&'static str>, ApiError> {
    if call.services.is_edge() {
        return Ok(Some("an edge does not extend tokens; log in again"));
    }
    if call.services.check_takes_writes().is_err() {
        return Ok(Some("this node is read-only; use a voter"));
    }
    // The log does not see the credential, so it is checked on a confirmed view, as for any write.
    match call.write_barrier().await {
        Err(ApiError::Unavailable { .. }) => {
            return Ok(Some("the cluster has no leader; try again later"));
        }
        outcome => outcome?,
    }
    if !call.with_view(|view, _| Ok(logins.verifier.is_login_allowed(view.state, caller)))? {
        return Ok(Some("the login that returned it is no longer allowed; log in again"));
    }
    let command = LeaseCommand::ExtendToken { token, until: Timestamp(until * 1000) };
    let command = Command::Lease { now: call.services.lease_port()?.now(), command };
    let request_id = call.command_id(&sha256(&token.0))?;
    let reply = call.propose(request_id, Actor::Role(caller.role.clone()), command).await?;
    call.wait_for_index(call.log_index).await?;
    Ok(reply.is_err().then_some("its role has changed meanwhile; try again"))
}
