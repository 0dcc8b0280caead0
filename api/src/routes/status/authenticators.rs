//! `GET /authenticators`: lists the authenticators that are built in, configured and enabled.

use std::collections::BTreeSet;

use conclave_api_core::authenticator_names::DEFAULT;
use conclave_api_core::error::ApiError;
use conclave_api_core::ports::View;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_api_types::authn::Authenticators;
use conclave_authn::Registry;
use conclave_domain::types::id::ResourceKind;

pub(crate) async fn list(
    call: &mut RequestContext,
    authenticators: &Registry,
) -> Result<ApiResponse, ApiError> {
    let (configured, enabled) = call.with_unauthenticated_view(|view| {
        Ok((configured_authenticators(view), authenticators.enabled(view.state)))
    })?;
    let installed = authenticators.installed().into_iter().map(str::to_owned).collect();
    Ok(ApiResponse::json(&Authenticators { configured, enabled, installed }))
}

/// `authn`, and every webservice `conjur/authn-x[/service]` of any account.
pub(crate) fn configured_authenticators(view: &View<'_>) -> BTreeSet<String> {
    let services =
        view.state.resources(None, Some(ResourceKind::Webservice)).filter_map(|(id, _)| {
            let name = id.identifier().strip_prefix("conjur/")?;
            let parts = name.split('/').count();
            (name.starts_with("authn-") && parts <= 2 && !name.ends_with("/status"))
                .then(|| name.to_owned())
        });
    services.chain([DEFAULT.to_owned()]).collect()
}
