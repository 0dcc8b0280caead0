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
    id: TokenId,
    token: &LeaseToken,
) -> Result<LeaseEvent, Rejection> {
    if token.parents.iter().chain([&id]).any(|one| is_revoked(state, holder, *one)) {
        return Err(Rejection::Unauthenticated);
    }
    let leases = state.leases();
    let known = [leases.token(id).map(|stored| stored.expires_at), leases.token_extension(id)];
    let expires_at = known.into_iter().flatten().fold(token.expires_at, Timestamp::max);
    Ok(LeaseEvent::TokenStored(id, LeaseToken { expires_at, ..token.clone() }))
}

/// `None` if the token is not stored, or does not expire earlier.
pub(super) fn extend(state: &State, id: TokenId, until: Timestamp) -> Option<LeaseEvent> {
    let token = state.leases().token(id).filter(|token| token.expires_at < until)?;
    Some(LeaseEvent::TokenStored(id, LeaseToken { expires_at: until, ..token.clone() }))
}

/// Removes the tokens that these events leave without a live lease.
pub(super) fn remove_unused(state: &State, events: &[LeaseEvent]) -> Vec<LeaseEvent> {
    let removed = events.iter().filter_map(|event| {
        let LeaseEvent::Removed(id) = event else { return None };
        Some(*id)
    });
    let (leases, removed) = (state.leases(), removed.collect::<BTreeSet<LeaseId>>());
    let tokens: BTreeSet<_> = removed.iter().filter_map(|id| leases.get(*id)?.token).collect();
    let is_unused = |token: &TokenId| {
        leases.token(*token).is_some()
            && leases.of_token(*token).all(|(id, _)| removed.contains(&id))
    };
    tokens.into_iter().filter(is_unused).map(LeaseEvent::TokenRemoved).collect()
}
