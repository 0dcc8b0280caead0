//! Decides the commands that change leases.

use std::collections::BTreeSet;
use std::time::Duration;

use super::policy::{DatabaseIssuer, Terms, is_dynamic};
use super::token;
use super::token_extension::{has_room_for_extension, token_period};
use super::user_name::UserName;
use crate::access::rbac::{Subject, is_allowed, is_visible};
use crate::model::event::Event;
use crate::model::feature_level;
use crate::model::issuer::issuer_policy;
use crate::model::keys::Mark;
use crate::model::lease::{
    Lease, LeaseCommand, LeaseEvent, LeaseId, LeaseState, Phase, RevocationReason, Step, TokenId,
};
use crate::model::outcome::{Rejection, reason};
use crate::model::records::{Credential, IssuerKey};
use crate::rules::context::{Decision, DecisionContext, done};
use crate::state::State;
use crate::types::id::ResourceId;
use crate::types::time::Timestamp;

/// Maximum number of leases in one command.
pub const BATCH_MAX: usize = 1000;
/// Each extension deletes up to this many expired ones, so no job has to.
const EXPIRED_EXTENSIONS_MAX: usize = 16;

/// Whether the holder may keep a lease. No lease survives the recovery from a stolen root key, from which the thief
/// can derive its password.
pub fn is_entitled(state: &State, lease: &Lease) -> bool {
    let holder = Subject { role: &lease.holder, groups: &lease.groups };
    is_allowed(state, holder, "execute", &lease.variable)
        && !state.credential(&lease.holder).is_some_and(Credential::is_disabled)
        && DatabaseIssuer::of(state, &lease.issuer_key())
            .is_some_and(|issuer| issuer.roles.contains(&lease.database_role))
        && !is_exposed(state, lease)
        && !token::has_revoked_login(state, lease)
}

/// Whether a lease is older than the latest recovery from a stolen root key.
pub fn is_exposed(state: &State, lease: &Lease) -> bool {
    state.compromise().is_some_and(|compromise| {
        if state.feature_level() < feature_level::REVOCATION {
            return lease.issued_at <= compromise.at;
        }
        compromise.has_exposed(lease.issued_at, || exposure_mark(lease))
    })
}

/// The mark by which [`is_exposed`] recognizes a lease that has a wrong date.
pub fn exposure_mark(lease: &Lease) -> Mark {
    Mark::of(lease.username.as_bytes())
}

/// Whether a subject may look up and revoke a lease.
pub fn may_manage(state: &State, subject: Subject<'_>, lease: &Lease) -> bool {
    lease.holder == *subject.role
        || is_allowed(state, subject, "update", &lease.variable)
        || may_forget(state, subject, lease)
}

/// Whether a subject may remove a lease without revoking its user.
pub fn may_forget(state: &State, subject: Subject<'_>, lease: &Lease) -> bool {
    issuer_policy(&lease.issuer_key())
        .is_some_and(|policy| is_allowed(state, subject, "update", &policy))
}

impl DecisionContext<'_> {
    pub(crate) fn change_leases(&self, now: Timestamp, command: &LeaseCommand) -> Decision {
        let events = decide(self.state, self.caller(), now, command)?;
        let unused = token::remove_unused(self.state, &events);
        Ok(done(events.into_iter().chain(unused).map(Event::Lease).collect()))
    }
}

/// `actor` is `None` for a node.
fn decide(
    state: &State,
    actor: Option<Subject<'_>>,
    now: Timestamp,
    command: &LeaseCommand,
) -> Result<Vec<LeaseEvent>, Rejection> {
    match (command, actor) {
        (LeaseCommand::Create { id, variable, cluster, token, key_check }, Some(holder)) => {
            let lease = new_lease(state, holder, now, (*id, variable), cluster, *key_check)?;
            Ok(vec![changed(*id, Lease { token: *token, ..lease })])
        }
        (
            LeaseCommand::CreateForToken { id, variable, cluster, token, key_check },
            Some(holder),
        ) => {
            let stored = token::store(state, holder.role, now, token.0, &token.1)?;
            let lease = new_lease(state, holder, now, (*id, variable), cluster, *key_check)?;
            Ok(vec![changed(*id, Lease { token: Some(token.0), ..lease }), stored])
        }
        (LeaseCommand::Renew { id, increment }, Some(holder)) => {
            Ok(vec![renew(state, holder, now, *id, *increment).ok_or(Rejection::LeaseNotFound)?])
        }
        (LeaseCommand::ExtendToken { token, until }, Some(holder)) => {
            extend_token(state, holder, now, *token, *until)
        }
        (LeaseCommand::Revoke(ids), _) => {
            let leases = select(state, actor, ids, may_manage)?.into_iter();
            Ok(leases
                .filter_map(|(id, lease)| revoke(id, lease, now, RevocationReason::Requested))
                .collect())
        }
        (LeaseCommand::Forget(ids), _) => Ok(select(state, actor, ids, may_forget)?
            .into_iter()
            .map(|(id, _)| LeaseEvent::Removed(id))
            .collect()),
        (LeaseCommand::Advance(steps), None) => {
            check_size(steps.len())?;
            let mut seen = BTreeSet::new();
            let events = steps
                .iter()
                .map(|(id, step)| advance(state, now, *id, step).filter(|_| seen.insert(*id)));
            events.collect::<Option<_>>().ok_or(Rejection::LeaseNotFound)
        }
        (LeaseCommand::Advance(_), Some(_)) | (_, None) => Err(Rejection::Unauthenticated),
    }
}

fn new_lease(
    state: &State,
    holder: Subject<'_>,
    now: Timestamp,
    (id, variable): (LeaseId, &ResourceId),
    cluster: &str,
    key_check: [u8; 8],
) -> Result<Lease, Rejection> {
    let terms = admit(state, holder, id, variable)?;
    let issuer = IssuerKey { account: variable.account().clone(), issuer: terms.issuer };
    let max_expires_at = now.after(terms.max_ttl);
    Ok(Lease {
        variable: variable.clone(),
        username: UserName { mark: &UserName::mark(cluster, &issuer), max_expires_at }.to_text(id),
        issuer: issuer.issuer,
        database_role: terms.role,
        holder: holder.role.clone(),
        groups: holder.groups.to_vec(),
        token: None,
        key_check,
        issued_at: now,
        renewed_at: None,
        expires_at: now.after(terms.ttl),
        max_expires_at,
        state: LeaseState::Creating,
    })
}

/// The terms of a new lease, if the holder may have one.
fn admit(
    state: &State,
    holder: Subject<'_>,
    id: LeaseId,
    variable: &ResourceId,
) -> Result<Terms, Rejection> {
    if !is_visible(state, holder, variable) || !is_dynamic(state, variable) {
        return Err(Rejection::NotFound { resource: variable.clone() });
    }
    if !is_allowed(state, holder, "execute", variable)
        || state.credential(holder.role).is_some_and(Credential::is_disabled)
    {
        return Err(forbidden(holder, "execute", variable));
    }
    let terms = Terms::of(state, variable).map_err(|error| {
        Rejection::Invalid(reason::about_variable(variable).then(error.into_reason()))
    })?;
    if state.leases().get(id).is_some() {
        return Err(Rejection::Exists { what: "lease".to_owned(), id: id.to_text(variable) });
    }
    if state.leases().count_of_variable(variable) >= terms.max_leases as usize {
        return Err(Rejection::LeaseLimit { limit: terms.max_leases });
    }
    Ok(terms)
}

fn renew(
    state: &State,
    holder: Subject<'_>,
    now: Timestamp,
    id: LeaseId,
    increment: u32,
) -> Option<LeaseEvent> {
    let lease = state
        .leases()
        .get(id)
        .filter(|lease| lease.holder == *holder.role && lease.is_valid(now))
        .filter(|lease| !token::has_expired(state, lease, now))?;
    let ttl = Terms::of(state, &lease.variable).ok()?.ttl;
    let duration =
        if increment == 0 { ttl } else { ttl.min(Duration::from_secs(increment.into())) };
    let renewed = Lease {
        // A holder who has since left a group at the identity provider cannot renew on behalf of that group.
        groups: holder.groups.to_vec(),
        renewed_at: Some(now),
        expires_at: now.after(duration).min(lease.max_expires_at),
        ..lease.clone()
    };
    is_entitled(state, &renewed).then(|| changed(id, renewed))
}

fn extend_token(
    state: &State,
    holder: Subject<'_>,
    now: Timestamp,
    token: TokenId,
    until: Timestamp,
) -> Result<Vec<LeaseEvent>, Rejection> {
    let leases = state.leases();
    // The log does not see the token, so the proposer has applied its maximum TTL.
    let is_renewable = if state.feature_level() >= feature_level::VAULT_SEMANTICS {
        state.role(holder.role).is_some()
    } else {
        holder.groups.is_empty() && token_period(state, holder.role).is_some()
    };
    let is_counted = is_renewable && has_room_for_extension(state, holder.role, token, now);
    if !is_counted && !leases.sustains(token, holder.role, now) {
        return Err(Rejection::LeaseNotFound);
    }
    // The token would be valid again once its revocation has expired.
    if state.feature_level() >= feature_level::VAULT_MIGRATION
        && token::is_revoked(state, holder.role, token)
    {
        return Err(Rejection::Unauthenticated);
    }
    let until = leases.token_extension(token).map_or(until, |promised| promised.max(until));
    let expired =
        leases.expired_extensions(now).take(EXPIRED_EXTENSIONS_MAX).map(LeaseEvent::TokenExpired);
    let counted = is_counted.then(|| LeaseEvent::TokenCounted(token, holder.role.clone()));
    let extended = expired.chain([LeaseEvent::TokenExtended(token, until)]).chain(counted);
    Ok(extended.chain(token::extend(state, token, until)).collect())
}

/// The leases that still exist, if the actor is permitted to change all of them.
fn select<'a>(
    state: &'a State,
    actor: Option<Subject<'_>>,
    ids: &[LeaseId],
    is_permitted: fn(&State, Subject<'_>, &Lease) -> bool,
) -> Result<Vec<(LeaseId, &'a Lease)>, Rejection> {
    check_size(ids.len())?;
    let existing = ids.iter().filter_map(|id| Some((*id, state.leases().get(*id)?)));
    existing
        .map(|(id, lease)| match actor {
            Some(actor) if !is_permitted(state, actor, lease) => {
                Err(forbidden(actor, "update", &lease.variable))
            }
            _ => Ok((id, lease)),
        })
        .collect()
}

/// Whether [`LeaseCommand::Advance`] would accept this step.
pub fn step_applies(state: &State, now: Timestamp, id: LeaseId, step: &Step) -> bool {
    advance(state, now, id, step).is_some()
}

/// `None` if the step does not apply to the lease as it is now.
fn advance(state: &State, now: Timestamp, id: LeaseId, step: &Step) -> Option<LeaseEvent> {
    let lease = state.leases().get(id)?;
    match (step, lease.due().0) {
        (Step::Activate, Phase::Creating) => {
            let expires_at =
                lease.expires_at.after(now.since(lease.issued_at)).min(lease.max_expires_at);
            Some(changed(id, Lease { expires_at, state: LeaseState::Active, ..lease.clone() }))
        }
        (Step::Fail(failure), Phase::Creating) => {
            let state = LeaseState::Failed { at: now, failure: Box::new(failure.clone()) };
            Some(changed(id, Lease { state, ..lease.clone() }))
        }
        (Step::Expire, Phase::Active) if !lease.is_valid(now) => {
            revoke(id, lease, now, RevocationReason::Expired)
        }
        (Step::Expire, Phase::Active) if token::has_expired(state, lease, now) => {
            revoke(id, lease, now, RevocationReason::TokenExpired)
        }
        (Step::Withdraw, _) if token::has_revoked_login(state, lease) => {
            revoke(id, lease, now, RevocationReason::TokenRevoked)
        }
        (Step::Withdraw, _) if !is_entitled(state, lease) => {
            revoke(id, lease, now, RevocationReason::Unauthorized)
        }
        (Step::Remove, Phase::Revoking | Phase::Failed) | (Step::Lose, Phase::Active) => {
            Some(LeaseEvent::Removed(id))
        }
        _ => None,
    }
}

/// `None` if the lease is already ending.
pub(super) fn revoke(
    id: LeaseId,
    lease: &Lease,
    since: Timestamp,
    reason: RevocationReason,
) -> Option<LeaseEvent> {
    lease.is_live().then(|| {
        changed(id, Lease { state: LeaseState::Revoking { since, reason }, ..lease.clone() })
    })
}

fn changed(id: LeaseId, lease: Lease) -> LeaseEvent {
    LeaseEvent::Changed(id, Box::new(lease))
}

fn check_size(count: usize) -> Result<(), Rejection> {
    if count > BATCH_MAX {
        return Err(Rejection::Invalid(reason::too_many_leases(count, BATCH_MAX)));
    }
    Ok(())
}

fn forbidden(actor: Subject<'_>, privilege: &str, resource: &ResourceId) -> Rejection {
    Rejection::Forbidden {
        role: actor.role.clone(),
        privilege: privilege.to_owned(),
        resource: resource.clone(),
    }
}
