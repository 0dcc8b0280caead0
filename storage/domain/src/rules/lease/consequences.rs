//! What other changes mean for leases, whichever command causes them.

use super::decide::revoke;
use super::policy::{DatabaseIssuer, ISSUER_VARIABLES};
use super::token;
use crate::model::effect::{CaRow, Effect, Row, RowKey};
use crate::model::event::Event;
use crate::model::feature_level::DISABLED_USERS;
use crate::model::issuer::issuer_variable;
use crate::model::lease::{Lease, LeaseEvent, LeaseState, RevocationReason, TokenId};
use crate::model::outcome::Rejection;
use crate::model::pki::acme::records::SpentId;
use crate::rules::vault_upgrade::{RENEWAL_NEEDS_LEASE, is_preserved};
use crate::state::State;
use crate::types::id::RoleId;
use crate::types::time::Timestamp;

pub(crate) fn effects_of_event(state: &State, event: &LeaseEvent) -> Vec<Effect> {
    let mut effects = vec![effect_of(event.clone())];
    if let LeaseEvent::TokenExpired(token) = event
        && state.leases().is_counted(*token)
    {
        effects.push(Effect::Delete(RowKey::CountedToken(*token)));
    }
    effects
}

/// A new API key invalidates the role's tokens, so they no longer count against its limit.
pub(crate) fn effects_of_new_api_key(state: &State, role: &RoleId) -> Vec<Effect> {
    let tokens = state.counted_tokens_of(role);
    let keys =
        tokens.flat_map(|token| [RowKey::TokenExtension(*token), RowKey::CountedToken(*token)]);
    keys.map(Effect::Delete).collect()
}

fn effect_of(event: LeaseEvent) -> Effect {
    match event {
        LeaseEvent::Changed(id, lease) => Effect::put(Row::Lease(id, lease)),
        LeaseEvent::Removed(id) => Effect::Delete(RowKey::Lease(id)),
        LeaseEvent::TokenExtended(token, until) => Effect::put(Row::TokenExtension(token, until)),
        LeaseEvent::TokenExpired(token) => Effect::Delete(RowKey::TokenExtension(token)),
        LeaseEvent::TokenCounted(token, role) => Effect::put(Row::CountedToken(token, role)),
        LeaseEvent::TokenStored(id, token) => Effect::put(Row::LeaseToken(id, token)),
        LeaseEvent::TokenRemoved(id) => Effect::Delete(RowKey::LeaseToken(id)),
    }
}

/// The writes to leases that follow from an entry, which `state` already contains.
pub(crate) fn effects_of_entry(
    state: &State,
    at: Timestamp,
    events: &[Event],
    effects: &[Effect],
) -> Vec<Effect> {
    if events.first().is_some_and(Event::starts_timeline) {
        return assume_renewals(state).map(effect_of).collect();
    }
    let ended = effects.iter().filter_map(|effect| match effect {
        Effect::Delete(RowKey::Resource(id)) => Some((id, RevocationReason::Deleted)),
        // The leader's own check could come after the role has been enabled again.
        Effect::Put(row) if state.feature_level() >= DISABLED_USERS => {
            let Row::Credential(id, credential) = &**row else { return None };
            credential.is_disabled().then_some((id, RevocationReason::Unauthorized))
        }
        Effect::Put(_) | Effect::Delete(_) => None,
    });
    ended
        .flat_map(|(id, reason)| {
            state.leases_of(id).filter_map(move |(id, lease)| revoke(id, lease, at, reason))
        })
        .chain(
            effects.iter().filter_map(revoked_token).flat_map(|id| end_with_token(state, id, at)),
        )
        .map(effect_of)
        .collect()
}

/// A new timeline has lost the latest renewals, so it assumes that every lease and its token were renewed. That does
/// not extend the token itself.
fn assume_renewals(state: &State) -> impl Iterator<Item = LeaseEvent> {
    let leases = state.leases();
    let active = leases.all().filter(|(_, lease)| lease.state == LeaseState::Active);
    let renewed = active.map(|(id, lease)| {
        let lease = Lease { expires_at: lease.max_expires_at, ..lease.clone() };
        LeaseEvent::Changed(id, Box::new(lease))
    });
    renewed.chain(leases.tokens().filter_map(move |(id, token)| {
        let needed = leases.of_token(id).map(|(_, lease)| lease.max_expires_at).max()?;
        token::extend(state, id, token.max_expires_at.map_or(needed, |latest| latest.min(needed)))
    }))
}

fn revoked_token(effect: &Effect) -> Option<&SpentId> {
    let Effect::Put(row) = effect else { return None };
    let Row::ServiceCa(CaRow::Spent(id, _)) = &**row else { return None };
    Some(id)
}

fn end_with_token(state: &State, token: &SpentId, at: Timestamp) -> Vec<LeaseEvent> {
    let (leases, root) = (state.leases(), TokenId(token.value));
    // The leases from before the setting was removed have no stored token.
    let ends_own = leases.token(root).is_some() || !is_preserved(state, RENEWAL_NEEDS_LEASE);
    let tokens = ends_own.then_some(root).into_iter().chain(leases.descendants(root));
    tokens
        .flat_map(|id| leases.of_token(id))
        .filter(|(_, lease)| *lease.holder.account() == token.account)
        .filter_map(|(id, lease)| revoke(id, lease, at, RevocationReason::TokenRevoked))
        .collect()
}

/// Rejects a policy change that removes what the leader needs to revoke existing leases.
pub fn check_deletions(before: &State, after: &State) -> Result<(), Rejection> {
    for key in before.leases().issuers() {
        let engine = |state| DatabaseIssuer::of(state, key).map(|issuer| issuer.engine);
        let mut variables = ISSUER_VARIABLES.iter().filter_map(|name| issuer_variable(key, name));
        let loses_setting = variables.any(|id| {
            before.resource(&id).is_some() && after.resource(&id).is_none()
                || before.secret(&id).is_some() && after.secret(&id).is_none()
        });
        if loses_setting || engine(before) != engine(after) {
            return Err(Rejection::IssuerInUse { issuer: key.issuer.clone() });
        }
    }
    Ok(())
}
