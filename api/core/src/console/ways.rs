//! How people may log in to the console.

use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};

use crate::authenticator_names::LDAP;

/// The authenticator for OpenID providers.
pub const OIDC: &str = "authn-oidc";
/// Logging in with a password or an API key.
pub const PASSWORD: &str = "password";

/// The webservice of a way that is an authenticator service, such as `authn-ldap/corp`.
pub fn webservice(account: &AccountName, way: &str) -> Option<ResourceId> {
    let identifier = (way != PASSWORD).then(|| format!("conjur/{way}"))?;
    ResourceId::new(account.clone(), ResourceKind::Webservice, &identifier).ok()
}

/// The ways in, as the settings name them. Without settings: LDAP alone where such a service is enabled,
/// since people then have their password there; otherwise passwords, and each OpenID provider.
pub fn ways_in(
    state: &State,
    account: &AccountName,
    settings: &[String],
    is_enabled: impl Fn(&ResourceId) -> bool,
) -> Vec<String> {
    if !settings.is_empty() {
        return settings.to_vec();
    }
    let enabled = |authenticator: &str| -> Vec<String> {
        let prefix = format!("conjur/{authenticator}/");
        let found = state.resources_with_prefix(account, &prefix).map(|(id, _)| id);
        let services = found.filter(|id| id.kind() == ResourceKind::Webservice && is_enabled(id));
        let names = services.filter_map(|id| id.identifier().strip_prefix(&prefix));
        let names = names.filter(|name| !name.contains('/'));
        names.map(|name| format!("{authenticator}/{name}")).collect()
    };
    let directories = enabled(LDAP);
    if !directories.is_empty() {
        return directories;
    }
    std::iter::once(PASSWORD.to_owned()).chain(enabled(OIDC)).collect()
}
