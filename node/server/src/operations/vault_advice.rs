//! Advises turning off the settings that keep an earlier behavior of Vault's API.

use conclave_api_core::settings::Settings;
use conclave_domain::rules::vault_upgrade::{HIDE_FORBIDDEN_PATHS, RENEWAL_NEEDS_LEASE};

use crate::admin::health::Advice;

pub(super) fn earlier_behavior(settings: &Settings) -> impl Iterator<Item = Advice> + use<> {
    let paths = settings.vault_hides_forbidden_paths.then(|| Advice {
        code: "vault-paths-hidden".to_owned(),
        message: "A Vault client that loses access to a path gets status 404, and may erase its copy of the secret."
            .to_owned(),
        remedy: format!(
            "Check that no client reads paths on which it has no privilege, and then run `conclave cluster config \
             unset {HIDE_FORBIDDEN_PATHS}`."
        ),
    });
    let renewal = settings.vault_renewal_needs_lease.then(|| Advice {
        code: "vault-renewal-by-lease".to_owned(),
        message: "Unless its role has a maximum TTL or a period, a Vault token is renewed only while it has a lease. \
                  Without a maximum TTL, its leases outlive it, even if it is revoked."
            .to_owned(),
        remedy: format!(
            "Review vault.host_token_max_ttl, set vault/token-max-ttl on the users that hold leases, and then run \
             `conclave cluster config unset {RENEWAL_NEEDS_LEASE}`."
        ),
    });
    paths.into_iter().chain(renewal)
}
