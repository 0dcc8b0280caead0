//! `/v1/auth/{path}/oidc/…`: the two requests of `vault login -method=oidc`, for a service of `authn-oidc`.

use conclave_api_core::authenticator_names::webservice;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::response::ApiResponse;
use conclave_authn::oidc::code_flow::{OidcCodeConfig, VaultCallback};
use conclave_authn::{Attempt, Registry, explain_provider_error};
use serde_json::json;

use super::body::{Fields, Frame, refused};
use super::caller::{account, is_for_now};
use super::login::{issue_token, service_id, source_of};
use crate::routes::authn::authenticate::authenticate_attempt;

const OIDC: &str = "authn-oidc";

fn provider_unavailable() -> ApiError {
    ApiError::unavailable("the identity provider is unreachable; check the authenticator's status")
}

pub(crate) async fn create_url(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = account(call)?;
    let service = service_id(call)?;
    let fields = Fields::take(call).await?;
    let redirect_uri =
        fields.text("redirect_uri").ok_or_else(|| refused("missing redirect_uri"))?;
    let client_nonce = fields.text("client_nonce").unwrap_or_default();
    let unusable = || {
        refused(format!(
            "the OIDC authenticator {service:?} is not available for browser logins; check the \
             path, or ask an administrator to run `conclave authenticator status`"
        ))
    };
    let id = webservice(&account, OIDC, Some(service.as_str())).ok_or_else(unusable)?;
    let is_enabled = call.with_unauthenticated_view(|view| {
        Ok(view.state.resource(&id).is_some() && logins.is_enabled(view.state, &id))
    })?;
    if !is_enabled {
        return Err(unusable());
    }
    let mut config = OidcCodeConfig::read(call, &id).map_err(|_denied| unusable())?;
    config.select_redirect_uri(&redirect_uri).map_err(|denied| refused(denied.reason))?;
    let (cipher, now) = (call.services.cipher()?, call.now);
    let url =
        logins.oidc_code_flow.vault_login_url(&id, &config, &client_nonce, &cipher, now).await?;
    let url = url.ok_or_else(provider_unavailable)?;
    Ok(Frame::default().around(call, &json!({ "auth_url": url })))
}

pub(crate) async fn callback(
    call: &mut RequestContext,
    logins: &Registry,
) -> Result<ApiResponse, ApiError> {
    let account = Some(account(call)?);
    let service = Some(service_id(call)?);
    // Clients also send these. The state contains the nonce, and the ID token comes from the provider.
    for name in ["nonce", "id_token"] {
        call.unread.mark_read(name);
    }
    call.extensions.insert(VaultCallback);
    let attempt = Attempt { authenticator: OIDC.to_owned(), service, account, login: None };
    let role = authenticate_attempt(call, logins, &attempt).await;
    let role = role.map_err(explain_provider_error).map_err(|error| {
        if is_for_now(&error) {
            error
        } else {
            refused("the OIDC login failed; the audit trail records the reason")
        }
    })?;
    let source = source_of(call, &attempt, &role)?;
    issue_token(call, &role, &source).await
}
