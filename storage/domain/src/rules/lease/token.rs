//! Maintains the [`LeaseToken`] of each Vault token whose leases end with it.

use std::collections::BTreeSet;

use crate::model::lease::{Lease, LeaseEvent, LeaseId, LeaseToken, TokenId};
use crate::model::outcome::Rejection;
use crate::model::pki::acme::records::SpentId;
use crate::state::State;
use crate::types::id::RoleId;
use crate::types::time::Timestamp;

pub(super) fn is_revoked(state: &State, holder: &RoleId, token: TokenId) -> bool {
    let id = SpentId { account: holder.account().clone(), value: token.0 };
    state.service_cas().acme().is_spent(&id)
}

pub(super) fn has_expired(state: &State, lease: &Lease, now: Timestamp) -> bool {
    state.leases().token_expiry(lease).is_some_and(|at| at <= now)
}

/// Stores the token of a new lease. It may have been revoked or extended since the proposer saw it.
pub(super) fn store(
    state: &State,
    holder: &RoleId,
    now: Timestamp,
    id: TokenId,
    token: &LeaseToken,
) -> Result<LeaseEvent, Rejection> {
    let expires_at = state.leases().token_extension(id).unwrap_or_default().max(token.expires_at);
    let mut lineage = token.parents.iter().chain([&id]);
    if expires_at <= now || lineage.any(|one| is_revoked(state, holder, *one)) {
        return Err(Rejection::Unauthenticated);
    }
    Ok(LeaseEvent::TokenStored(id, LeaseToken { expires_at, ..token.clone() }))
}

/// `None` if the token is not stored, or does not expire earlier.
pub(super) fn extend(state: &State, id: TokenId, until: Timestamp) -> Option<LeaseEvent> {
    let token = state.leases().token(id).filter(|token| token.expires_at < until)?;
    // An extension beyond the maximum shows that the role's maximum was raised, to an unknown value.
    let max_expires_at = token.max_expires_at.filter(|latest| until <= *latest);
    Some(LeaseEvent::TokenStored(
        id,
        LeaseToken { expires_at: until, max_expires_at, ..token.clone() },
    ))
}

/// Removes the tokens that these events leave without a live lease.
pub(super) fn remove_unused(state: &State, events: &[LeaseEvent]) -> Vec<LeaseEvent> {
    let ended = events.iter().filter_map(|event| match event {
        LeaseEvent::Changed(id, lease) => (!lease.is_live()).then_some(*id),
        LeaseEvent::Removed(id) => Some(*id),
        LeaseEvent::TokenExtended(..)
        | LeaseEvent::TokenExpired(_)
        | LeaseEvent::TokenCounted(..)
        | LeaseEvent::TokenStored(..)
        | LeaseEvent::TokenRemoved(_) => None,
    });
    let (leases, ended) = (state.leases(), ended.collect::<BTreeSet<LeaseId>>());
    let tokens: BTreeSet<_> = ended.iter().filter_map(|id| leases.get(*id)?.token).collect();
    let is_unused = |token: &TokenId| {
        leases.token(*token).is_some() && leases.of_token(*token).all(|(id, _)| ended.contains(&id))
    };
    tokens.into_iter().filter(is_unused).map(LeaseEvent::TokenRemoved).collect()
}
