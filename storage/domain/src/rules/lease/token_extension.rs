//! The periods of Vault tokens, and the limits on the extensions that the state holds.

use crate::model::annotation;
pub use crate::model::annotation::value::{
    NONE as NO_PERIOD, PERIOD_SECONDS_MAX, parse_token_period,
};
use crate::model::feature_level::VAULT_MIGRATION;
use crate::model::lease::TokenId;
use crate::state::State;
use crate::types::id::RoleId;
use crate::types::time::Timestamp;

/// The annotation of a host or user that makes its Vault tokens periodic.
pub const PERIOD_ANNOTATION: &str = annotation::VAULT_TOKEN_PERIOD;
/// With this many unexpired extensions in the cluster, only [`EXTENSIONS_RESERVED`] are still granted.
pub const EXTENSIONS_MAX: usize = 250_000;
/// The share of [`EXTENSIONS_MAX`] that one role can take.
pub const EXTENSIONS_PER_ROLE_MAX: usize = 10_000;
/// The extensions that each role can have even if other roles have used up [`EXTENSIONS_MAX`].
pub const EXTENSIONS_RESERVED: usize = 10;

/// The period of a role's tokens in seconds, if it has a valid one and all members can apply it.
pub fn token_period(state: &State, role: &RoleId) -> Option<u32> {
    let seconds = parse_token_period(&state.annotation(role, PERIOD_ANNOTATION)?.value)?;
    (state.feature_level() >= VAULT_MIGRATION).then_some(seconds)
}

/// Whether extending a token stays within the limits of its role and of the cluster.
pub fn has_room_for_extension(
    state: &State,
    role: &RoleId,
    token: TokenId,
    now: Timestamp,
) -> bool {
    let leases = state.leases();
    let is_unexpired =
        |token: TokenId| leases.token_extension(token).is_some_and(|until| until >= now);
    if leases.is_counted(token) && is_unexpired(token) {
        return true;
    }
    if leases.counted_tokens(role).is_none_or(|tokens| tokens.len() < EXTENSIONS_RESERVED) {
        return true;
    }
    // An extension removes expired ones.
    let has_expired = leases.expired_extensions(now).next().is_some();
    let role_has_room = leases.counted_tokens(role).is_none_or(|tokens| {
        tokens.len() < EXTENSIONS_PER_ROLE_MAX
            || has_expired
                && tokens.iter().filter(|token| is_unexpired(**token)).count()
                    < EXTENSIONS_PER_ROLE_MAX
    });
    role_has_room && (has_expired || leases.extension_count() < EXTENSIONS_MAX)
}
