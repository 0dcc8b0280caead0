//! Maintains the [`LeaseToken`] of each Vault token whose leases end with it.

use std::collections::BTreeSet;

use crate::access::admission::is_admitted;
use crate::access::rbac::Subject;
use crate::model::lease::{
    Lease, LeaseEvent, LeaseId, LeaseToken, LoginMethod, TokenId, TokenLogin,
};
use crate::model::outcome::Rejection;
use crate::model::pki::acme::records::SpentId;
use crate::model::secret_id::SecretIdKey;
use crate::rules::mfa;
use crate::state::State;
use crate::types::digest::sha256;
use crate::types::id::RoleId;
use crate::types::time::Timestamp;

impl TokenLogin {
    /// The login of a token that is valid in this state.
    pub fn new(
        state: &State,
        holder: Subject<'_>,
        method: LoginMethod,
        has_second_factor: bool,
    ) -> Self {
        let (basis, groups) = (basis(state, holder.role, &method), holder.groups.into());
        Self { method, groups, has_second_factor, basis }
    }

    fn is_revoked(&self, state: &State, role: &RoleId) -> bool {
        let holder = Subject { role, groups: &self.groups };
        self.basis != basis(state, role, &self.method)
            || !self.has_second_factor && mfa::is_required(state, holder)
            || matches!(&self.method, LoginMethod::Authenticator(one) if !is_admitted(state, holder, one))
    }
}

fn basis(state: &State, role: &RoleId, method: &LoginMethod) -> [u8; 8] {
    let (mut input, credential) = (Vec::with_capacity(256), state.credential(role));
    input.extend(state.incarnation(role).unwrap_or_default().0.to_be_bytes());
    input.extend(credential.map_or([0; 32], |stored| stored.api_key_digest.0));
    input.extend(state.account(role.account()).map_or("", |one| &one.signing_key.id).bytes());
    match method {
        LoginMethod::ApiKey => {}
        LoginMethod::Password => {
            let hash = credential.and_then(|stored| stored.password_hash.as_deref());
            input.extend(hash.unwrap_or_default().bytes());
        }
        LoginMethod::SecretId(accessor) => {
            let key = SecretIdKey { host: role.clone(), accessor: *accessor };
            input.push(state.secret_ids().get(&key).is_some().into());
        }
        LoginMethod::Authenticator(webservice) => {
            let created_at = state.resource(webservice).map_or(0, |found| found.created_at.0);
            input.extend(created_at.to_be_bytes());
            input.extend(state.login_epoch(role, webservice).to_be_bytes());
        }
    }
    let digest = sha256(&input);
    std::array::from_fn(|at| digest[at])
}

/// Whether a lease ends with a token whose login has been revoked.
pub fn has_revoked_login(state: &State, lease: &Lease) -> bool {
    state.leases().token_of(lease).is_some_and(|token| token.login.is_revoked(state, &lease.holder))
}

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
    if expires_at <= now
        || lineage.any(|one| is_revoked(state, holder, *one))
        || token.login.is_revoked(state, holder)
    {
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
