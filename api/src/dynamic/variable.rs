//! Recognizes dynamic variables, and the requests that concern their leases.

use conclave_api_core::request::context::RequestContext;
use conclave_api_core::settings::Settings;
use conclave_domain::model::issuer::{DYNAMIC_PREFIX, ISSUER_ANNOTATION};
use conclave_domain::model::records::IssuerKey;
use conclave_domain::rules::lease::{self, DatabaseIssuer};
use conclave_domain::state::State;
use conclave_domain::types::id::{AccountName, ResourceId, ResourceKind};

/// Whether a variable gets its values from an issuer on this node.
pub(crate) fn is_dynamic(settings: &Settings, state: &State, variable: &ResourceId) -> bool {
    settings.dynamic_secrets_enabled && lease::is_dynamic(state, variable)
}

pub(crate) fn has_database_issuer(state: &State, variable: &ResourceId) -> bool {
    state.annotation(variable, ISSUER_ANNOTATION).is_some_and(|name| {
        let key = IssuerKey { account: variable.account().clone(), issuer: name.value.clone() };
        DatabaseIssuer::of(state, &key).is_some()
    })
}

/// The variable that Vault's clients know as the role `name` of a mount. The mount may be empty.
pub(crate) fn of_role(account: &AccountName, mount: &str, name: &str) -> Option<ResourceId> {
    let identifier =
        [DYNAMIC_PREFIX, mount, if mount.is_empty() { "" } else { "/" }, name].concat();
    ResourceId::new(account.clone(), ResourceKind::Variable, &identifier).ok()
}

/// The variable that the path of a request to Vault's API names.
pub(crate) fn in_vault_path(call: &RequestContext) -> Option<ResourceId> {
    let params = &call.params;
    of_role(params.account.as_ref()?, params.issuer.as_ref()?, params.name.as_ref()?)
}

/// Whether a request takes or manages a lease.
pub(crate) fn is_lease_request(call: &RequestContext) -> bool {
    let is_leased = |id: ResourceId| {
        let (settings, version) = (call.services.settings(), call.services.current_state());
        is_dynamic(&settings, version.view().state, &id)
            && has_database_issuer(version.view().state, &id)
    };
    // Most fetches are of static variables, and must not pay for parsing their IDs twice.
    let may_be_dynamic =
        |text: Option<&str>| text.is_some_and(|text| text.contains(DYNAMIC_PREFIX));
    match call.route.name {
        "secrets.get" if may_be_dynamic(call.params.identifier.as_deref()) => {
            call.id().is_ok_and(is_leased)
        }
        "secrets.batch" if may_be_dynamic(call.query.value("variable_ids")) => {
            call.query.items("variable_ids").iter().filter_map(|id| id.parse().ok()).any(is_leased)
        }
        "vault.credentials" => in_vault_path(call).is_some_and(is_leased),
        _ => call.route.message_id == "lease",
    }
}
