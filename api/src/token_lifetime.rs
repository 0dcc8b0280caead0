//! The one rule for how long a Vault token lives: a login gives it a TTL, and renewals extend it up to a maximum.

use conclave_api_core::credentials::access_token::VerifiedToken;
use conclave_api_core::settings::Settings;
use conclave_domain::access::rbac::Subject;
use conclave_domain::model::annotation::value::{NONE, parse_token_ttl};
use conclave_domain::model::annotation::{VAULT_TOKEN_MAX_TTL, VAULT_TOKEN_TTL};
use conclave_domain::model::feature_level::VAULT_SEMANTICS;
use conclave_domain::rules::host_factory::permitted_annotation;
use conclave_domain::rules::lease::token_period;
use conclave_domain::rules::vault_upgrade::{RENEWAL_NEEDS_LEASE, is_preserved};
use conclave_domain::state::State;
use conclave_domain::types::id::ResourceKind;

/// The lifetime of a role's tokens. Times are in seconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lifetime {
    /// What a login gives, and a renewal without an increment.
    pub(crate) ttl: i64,
    /// Takes the place of the TTL and of every increment.
    pub(crate) period: Option<i64>,
    pub(crate) maximum: Maximum,
}

/// How far renewals can extend a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Maximum {
    /// Not at all.
    FirstTtl,
    /// Up to this long after the login.
    Seconds(i64),
    Unlimited,
    /// While a lease that it has obtained is active, as in clusters that were upgraded from 0.2.0.
    WhileLeased,
}

impl Lifetime {
    /// Only a new login can confirm the groups from an identity provider, so a token with such groups always has a
    /// maximum.
    pub(crate) fn of(state: &State, settings: &Settings, holder: Subject<'_>) -> Self {
        let text = |name| permitted_annotation(state, holder.role, name);
        // A TTL that a host has chosen without its factory's permission can only shorten its tokens. A period needed
        // no permission before level 28, and the clients of such hosts may never log in again.
        let seconds = |name| {
            let chosen = parse_token_ttl(&state.annotation(holder.role, name)?.value)?;
            let limit = if text(name).is_some() { u32::MAX } else { settings.vault_token_seconds };
            Some(i64::from(chosen.min(limit)))
        };
        let may_be_endless = holder.groups.is_empty();
        let period = token_period(state, holder.role).filter(|_| may_be_endless).map(i64::from);
        let is_endless = may_be_endless && text(VAULT_TOKEN_MAX_TTL) == Some(NONE);
        let own = seconds(VAULT_TOKEN_MAX_TTL).map(Maximum::Seconds);
        let own = own.or((is_endless || period.is_some()).then_some(Maximum::Unlimited));
        let default = || {
            if renewal_needs_lease(state, settings) {
                Maximum::WhileLeased
            } else if holder.role.kind() == ResourceKind::Host && may_be_endless {
                Maximum::Seconds(settings.vault_host_token_seconds_max.into())
            } else {
                Maximum::FirstTtl
            }
        };
        let ttl = seconds(VAULT_TOKEN_TTL).unwrap_or(settings.vault_token_seconds.into());
        Self { ttl, period, maximum: own.unwrap_or_else(default) }
    }

    /// The TTL of a new token. `limit` is that of its authenticator, which a period overrides.
    pub(crate) fn at_login(self, limit: Option<u32>) -> i64 {
        let ttl = self.period.unwrap_or(self.ttl.min(limit.map_or(i64::MAX, i64::from)));
        if let Maximum::Seconds(maximum) = self.maximum { ttl.min(maximum) } else { ttl }
    }

    /// The time that no renewal takes a Vault token beyond, if there is one.
    pub(crate) fn latest_expiry(self, token: &VerifiedToken) -> Option<i64> {
        match (self.maximum, token.extension_id()) {
            (Maximum::FirstTtl, _) | (_, None) => Some(token.expires_at),
            (Maximum::Seconds(maximum), _) => {
                Some(token.issued_at.saturating_add(maximum).max(token.expires_at))
            }
            (Maximum::Unlimited | Maximum::WhileLeased, _) => None,
        }
    }

    /// Whether leases end with the token that requests them. An upgraded cluster applies this only to roles with a
    /// maximum, which 0.2.0 did not have.
    pub(crate) fn ends_leases(self, state: &State, settings: &Settings) -> bool {
        state.feature_level() >= VAULT_SEMANTICS
            && (matches!(self.maximum, Maximum::Seconds(_))
                || !renewal_needs_lease(state, settings))
    }

    /// Whether the log accepts an extension of a token that has no lease.
    pub(crate) fn is_supported(self, state: &State) -> bool {
        self.period.is_some() || state.feature_level() >= VAULT_SEMANTICS
    }
}

/// Whether leases keep their tokens alive, as in clusters that were upgraded from 0.2.0.
fn renewal_needs_lease(state: &State, settings: &Settings) -> bool {
    settings.vault_renewal_needs_lease || is_preserved(state, RENEWAL_NEEDS_LEASE)
}
