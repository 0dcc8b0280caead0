//! Finds, describes and renews leases.

use std::time::Duration;

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::wire::time::whole_seconds;
use conclave_api_types::leases::Lease as LeaseDocument;
use conclave_domain::model::annotation;
use conclave_domain::model::lease::{Lease, LeaseCommand, LeaseId};
use conclave_domain::model::outcome::Rejection;
use conclave_domain::rules::lease::{Terms, may_manage};
use conclave_domain::state::State;
use conclave_domain::types::id::AccountName;
use conclave_domain::types::time::Timestamp;

use super::log;

/// The lease with exactly this ID, whoever holds it.
pub(super) fn find<'a>(
    state: &'a State,
    account: &AccountName,
    text: &str,
) -> Option<(LeaseId, &'a Lease)> {
    let id = LeaseId::parse(text)?;
    let lease = state.leases().get(id)?;
    (lease.variable.account() == account && id.to_text(&lease.variable) == text)
        .then_some((id, lease))
}

/// What follows a prefix of whole segments; `None` if the path does not begin with it.
pub(crate) fn below<'a>(prefix: &str, path: &'a str) -> Option<&'a str> {
    let prefix = prefix.trim_matches('/');
    let rest = path.strip_prefix(prefix)?;
    if prefix.is_empty() || rest.is_empty() { Some(rest) } else { rest.strip_prefix('/') }
}

/// The leases below a prefix that the caller may manage, sorted by ID and beginning after the ID `after`.
pub(crate) fn list<'a>(
    state: &'a State,
    caller: &'a VerifiedToken,
    prefix: &str,
    after: Option<&'a str>,
) -> impl Iterator<Item = (LeaseId, &'a Lease)> + use<'a> {
    let after = after.and_then(|text| Some((text.rsplit_once('/')?.0, LeaseId::parse(text)?)));
    let variables = state.leases().variables().filter(|id| *id.account() == caller.account);
    let mut variables: Vec<_> = variables.map(|id| (LeaseId::prefix(id), id)).collect();
    variables.retain(|(path, _)| below(prefix, path).is_some());
    variables.sort_unstable();
    let leases = variables.into_iter().flat_map(move |(path, variable)| {
        state
            .leases()
            .of_variable(variable)
            .filter(move |(id, _)| Some((path.as_str(), *id)) > after)
    });
    leases
        .chain(find(state, &caller.account, prefix))
        .filter(|(_, lease)| may_manage(state, caller.as_subject(), lease))
}

pub(crate) fn describe(state: &State, id: LeaseId, lease: &Lease, now: Timestamp) -> LeaseDocument {
    let seconds_until = |at: Timestamp| at.since(now).as_secs().try_into().unwrap_or(u32::MAX);
    LeaseDocument {
        id: id.to_text(&lease.variable),
        variable: lease.variable.to_text(),
        issuer: lease.issuer.clone(),
        database_role: lease.database_role.clone(),
        holder: lease.holder.to_text(),
        username: lease.username.clone(),
        state: lease.due().0.as_str().to_owned(),
        issued_at: whole_seconds(lease.issued_at),
        renewed_at: lease.renewed_at.map(whole_seconds),
        expires_at: whole_seconds(lease.expires_at),
        max_expires_at: whole_seconds(lease.max_expires_at),
        token_expires_at: state.leases().token_expiry(lease).map(whole_seconds),
        ttl: if lease.is_valid(now) { seconds_until(lease.expires_at) } else { 0 },
        max_ttl: seconds_until(lease.max_expires_at),
        renewable: lease.is_valid(now),
    }
}

/// `None` if the lease does not exist, or the caller may not manage it.
pub(crate) fn look_up(
    call: &mut RequestContext,
    text: &str,
) -> Result<Option<LeaseDocument>, ApiError> {
    add_audit_event(call, "show", ["looked up lease", "look up lease"], text)?;
    let services = call.services.clone();
    call.with_view(|view, caller| {
        let found = find(view.state, &caller.account, text);
        let found = found.filter(|(_, lease)| may_manage(view.state, caller.as_subject(), lease));
        found
            .map(|(id, lease)| Ok(describe(view.state, id, lease, services.lease_port()?.now())))
            .transpose()
    })
}

/// Renews the caller's own lease by `increment` seconds from now, or by its TTL if that is 0. `None` if the caller has
/// no such lease, or it has ended.
pub(crate) async fn renew(
    call: &mut RequestContext,
    text: &str,
    increment: u32,
) -> Result<Option<LeaseDocument>, ApiError> {
    add_audit_event(call, "renew", ["renewed lease", "renew lease"], text)?;
    let found = call.with_view(|view, caller| {
        let found = find(view.state, &caller.account, text)
            .filter(|(_, lease)| lease.holder == caller.role);
        Ok(found
            .and_then(|(id, lease)| Some((id, Terms::of(view.state, &lease.variable).ok()?.ttl))))
    })?;
    let Some((id, ttl)) = found else { return Ok(None) };
    match log::commit(call, LeaseCommand::Renew { id, increment }).await? {
        Err(Rejection::LeaseNotFound) => return Ok(None),
        reply => reply?,
    };
    let (own_token, version) = (call.caller()?.vault_id(), call.version());
    let state = version.view().state;
    let found = state.leases().get(id).and_then(|lease| Some((lease, lease.renewed_at?)));
    let Some((lease, now)) = found.filter(|(lease, now)| lease.is_valid(*now)) else {
        return Ok(None);
    };
    // A client that has logged in again no longer renews the lease's token, and must learn when the lease will end.
    let token_expiry = state.leases().token_expiry(lease).filter(|_| lease.token != own_token);
    if let Some(expires_at) = token_expiry.filter(|at| *at < lease.expires_at) {
        // Clients take a TTL of 0 to mean no expiry.
        let expires_at = expires_at.max(now.after(Duration::from_secs(1)));
        let renewed = describe(state, id, &Lease { expires_at, ..lease.clone() }, now);
        call.warn(format!(
            "the lease ends in {}s unless the token that requested it is renewed; if you no longer use that token, \
             request new credentials",
            renewed.ttl
        ));
        return Ok(Some(renewed));
    }
    let renewed = describe(state, id, lease, now);
    let requested =
        if increment == 0 { ttl } else { Duration::from_secs(increment.into()) }.as_secs();
    if u64::from(renewed.ttl) < requested {
        let limit = if renewed.ttl < renewed.max_ttl {
            annotation::DYNAMIC_TTL
        } else {
            annotation::DYNAMIC_MAX_TTL
        };
        call.warn(format!(
            "the requested TTL of {requested}s was capped at {}s by {limit}",
            renewed.ttl
        ));
    }
    Ok(Some(renewed))
}

/// Describes a request for the audit trail. The verbs are in the past tense and in the infinitive.
pub(super) fn add_audit_event(
    call: &mut RequestContext,
    operation: &'static str,
    [did, to_do]: [&str; 2],
    text: &str,
) -> Result<(), ApiError> {
    let mut subject = vec![("lease".into(), text.to_owned())];
    call.with_view(|view, caller| {
        let found = find(view.state, &caller.account, text);
        subject.extend(found.map(|(_, lease)| ("resource".into(), lease.variable.to_text())));
        Ok(())
    })?;
    let user = call.user();
    let (did, tried) = (format!("{user} {did} {text}"), format!("{user} tried to {to_do} {text}"));
    call.add_audit_event("lease", operation, subject, did, tried);
    Ok(())
}
