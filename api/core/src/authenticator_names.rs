//! Names of authenticators, and which of them are enabled: those in the settings, and those enabled
//! on their webservice. An authenticator in the settings cannot be disabled through its webservice.

use std::collections::BTreeSet;

use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, Id, ResourceId, ResourceKind};

/// The default authenticator, which every account has.
pub const DEFAULT: &str = "authn";
/// The authenticator for LDAP directories.
pub const LDAP: &str = "authn-ldap";

/// All authenticator types of Conjur.
const TYPES: [&str; 9] = [
    "authn",
    "authn-azure",
    "authn-cert",
    "authn-gcp",
    "authn-iam",
    "authn-jwt",
    "authn-k8s",
    "authn-ldap",
    "authn-oidc",
];

/// Whether the authenticator type exists.
pub fn is_known_type(authenticator: &str) -> bool {
    TYPES.contains(&authenticator)
}

/// `authn-x` or `authn-x/service`.
pub fn full_name(authenticator: &str, service: Option<&str>) -> String {
    match service {
        Some(service) => format!("{authenticator}/{service}"),
        None => authenticator.to_owned(),
    }
}

/// The webservice resource of an authenticator; `None` for a name that no policy can have.
pub fn webservice(
    account: &AccountName,
    authenticator: &str,
    service: Option<&str>,
) -> Option<ResourceId> {
    if service.is_some_and(|service| service.is_empty() || service.contains('/')) {
        return None;
    }
    let name = format!("conjur/{}", full_name(authenticator, service));
    Id::new(account.clone(), ResourceKind::Webservice, &name).ok()
}

/// Whether an account's authenticator is enabled.
pub fn is_enabled(settings: &[String], state: &State, webservice: &ResourceId) -> bool {
    let name = webservice.identifier().strip_prefix("conjur/").unwrap_or_default();
    settings.iter().any(|enabled| enabled == name)
        || state.authenticator_config(webservice).is_some_and(|config| config.enabled)
}

/// Sorted names of all enabled authenticators, of any account.
pub fn all_enabled(settings: &[String], state: &State) -> BTreeSet<String> {
    let switched_on = state.authenticator_configs().filter(|(_, config)| config.enabled);
    let names = switched_on.filter_map(|(id, _)| id.identifier().strip_prefix("conjur/"));
    let mut all: BTreeSet<String> = names.map(str::to_owned).collect();
    all.extend(settings.iter().cloned());
    all
}

/// Whether logins to an authenticator, named as `authn-x/service`, use a TLS client certificate.
fn uses_client_certificate(name: &str) -> bool {
    matches!(name.split('/').next(), Some("authn-cert" | "authn-k8s"))
}

/// Whether an authenticator that uses client certificates is enabled, in any account.
pub fn needs_client_certificates(settings: &[String], state: &State) -> bool {
    let switched_on = state.authenticator_configs().filter(|(_, config)| config.enabled);
    let mut names = switched_on.filter_map(|(id, _)| id.identifier().strip_prefix("conjur/"));
    settings.iter().map(String::as_str).any(uses_client_certificate)
        || names.any(uses_client_certificate)
}

/// The webservices of all enabled authenticators of one type in an account.
pub fn enabled_services(
    settings: &[String],
    state: &State,
    account: &AccountName,
    authenticator: &str,
) -> Vec<ResourceId> {
    let names = all_enabled(settings, state);
    let services =
        names.iter().filter_map(|name| name.strip_prefix(authenticator)?.strip_prefix('/'));
    services
        .filter_map(|service| webservice(account, authenticator, Some(service)))
        .filter(|webservice| is_enabled(settings, state, webservice))
        .collect()
}

/// What is wrong with an authenticator name in the settings; `None` when it is valid.
pub(crate) fn validate_name(name: &str) -> Option<String> {
    let (kind, service) = match name.split_once('/') {
        Some((kind, service)) => (kind, Some(service)),
        None => (name, None),
    };
    if !is_known_type(kind) {
        let close = TYPES
            .into_iter()
            .find(|known| known.eq_ignore_ascii_case(kind) || format!("authn-{kind}") == *known);
        let hint = close.map_or_else(
            || format!("; use one of {}", TYPES.join(", ")),
            |close| format!("; did you mean {close}?"),
        );
        return Some(format!("unknown authenticator {kind:?}{hint}"));
    }
    let wants_service = !matches!(kind, DEFAULT | "authn-gcp");
    match service {
        Some(service) if service.is_empty() || service.contains('/') => {
            Some(format!("{service:?} is not a valid service name for {kind}"))
        }
        None if wants_service => Some(format!("{kind} requires a service name; use {kind}/name")),
        Some(_) | None => None,
    }
}

/// The host that stands for a role of a Vault login method. Vault ignores the case of role names.
pub fn host_of_vault_role(webservice: &ResourceId, name: &str) -> Option<ResourceId> {
    let id = format!("{}/roles/{}", webservice.identifier(), name.to_lowercase());
    ResourceId::new(webservice.account().clone(), ResourceKind::Host, &id).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_the_settings_are_checked() {
        for good in ["authn", "authn-gcp", "authn-jwt/ci", "authn-iam/prod"] {
            assert_eq!(validate_name(good), None, "{good}");
        }
        for (bad, part) in [
            ("authn-jwtt/x", "unknown authenticator \"authn-jwtt\"; use one of authn, "),
            ("jwt/x", "did you mean authn-jwt?"),
            ("AUTHN-OIDC/x", "did you mean authn-oidc?"),
            ("authn-jwt", "requires a service"),
            ("authn-jwt/a/b", "is not a valid service name"),
            ("", "unknown authenticator"),
        ] {
            let reason = validate_name(bad).unwrap();
            assert!(reason.contains(part), "{bad}: {reason}");
        }
    }
}
