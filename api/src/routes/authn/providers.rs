//! `GET /authn-oidc/{account}/providers`: the OpenID providers, each with what a client needs for a
//! login there. Anyone may ask. Providers that are misconfigured or unavailable are left out.

use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_authn::Registry;
use conclave_authn::oidc::code_flow::OidcCodeConfig;
use conclave_domain::types::id::{ResourceId, ResourceKind};
use futures::future::join_all;

/// Limit of providers that are listed for one account.
const PROVIDERS_MAX: usize = 64;

pub(crate) async fn list(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = call.account()?.clone();
    let shared_services = call.services.clone();
    let found: Vec<ResourceId> = call.with_unauthenticated_view(|view| {
        let all =
            view.state.resources(Some(&account), Some(ResourceKind::Webservice)).map(|(id, _)| id);
        let oidc_services = all.filter(|id| {
            let service = id.identifier().strip_prefix("conjur/authn-oidc/");
            service.is_some_and(|service| !service.contains('/'))
                && logins.is_enabled(view.state, id)
        });
        Ok(oidc_services.take(PROVIDERS_MAX).cloned().collect())
    })?;
    let mut services = Vec::new();
    for webservice in found {
        // Services that only accept ID tokens are not listed either.
        if let Ok(service) = OidcCodeConfig::read(call, &webservice) {
            services.push((webservice, service));
        }
    }
    let (codes, cipher, now) = (&logins.oidc_code_flow, shared_services.cipher()?, call.now);
    let requests = services
        .iter()
        .map(|(webservice, service)| codes.provider_login(webservice, service, &cipher, now));
    let mut providers = Vec::new();
    for provider in join_all(requests).await {
        providers.extend(provider?);
    }
    Ok(ApiResponse::json(&providers))
}
