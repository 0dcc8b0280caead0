//! Ties a lease to the Vault token that requests it. Vault revokes a lease when its token expires, so a role whose tokens
//! are limited to a minute must not keep a database user for an hour.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_domain::model::lease::TokenId;

use crate::token_lifetime::{Lifetime, renewal_needs_lease};

/// The value of [`conclave_domain::model::lease::Lease::token`] for a new lease.
pub(super) fn token_of_lease(call: &mut RequestContext) -> Result<Option<TokenId>, ApiError> {
    let (settings, now) = (call.services.settings(), call.now);
    call.with_view(|view, caller| {
        let sustains = renewal_needs_lease(view.state, &settings);
        Ok(if sustains { caller.lease_token(now) } else { caller.login_id() })
    })
}

/// For how many seconds the caller's token can still be valid, however often it is renewed.
pub(super) fn seconds_left(call: &mut RequestContext) -> Result<Option<u32>, ApiError> {
    let (settings, now) = (call.services.settings(), call.services.clock.now());
    call.with_view(|view, caller| {
        let latest = Lifetime::of(view.state, &settings, caller.as_subject()).latest_expiry(caller);
        Ok(latest.map(|at| (at - now.seconds()).max(1).try_into().unwrap_or(u32::MAX)))
    })
}
