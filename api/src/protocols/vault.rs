//! The part of Vault's API that clients of its PKI engine use. Errors are lists of texts in JSON.

use axum::body::Body;
use conclave_api_core::error::ApiError;
use conclave_api_core::request::context::RequestContext;
use conclave_api_core::request::credential::Credential;
use conclave_api_core::request::route_info::Auth;
use conclave_api_core::wire::{json, path};
use conclave_api_types::vault::VaultErrors;
use futures::future::{BoxFuture, ready};
use http::header::{CONTENT_TYPE, HeaderValue};
use http::{HeaderMap, Method, Response, StatusCode};

use super::protocol::{Found, Protocol, Route, not_found, route};
use crate::routes;
use crate::routes::vault::caller::{account, token};

pub(super) const PROTOCOL: &dyn Protocol = &Vault;

struct Vault;

impl Protocol for Vault {
    fn name(&self) -> &'static str {
        "vault"
    }

    fn credential<'a>(&self, call: &'a mut RequestContext) -> BoxFuture<'a, Found> {
        let found = account(call).map(|account| {
            let credential =
                token(call).map(|token| Credential::client_token(token, &account, true));
            call.params.account = Some(account);
            credential
        });
        Box::pin(ready(found))
    }

    fn error_response(&self, _call: &RequestContext, error: ApiError) -> Response<Body> {
        let status = match error.status() {
            StatusCode::UNAUTHORIZED => StatusCode::FORBIDDEN,
            StatusCode::UNPROCESSABLE_ENTITY => StatusCode::BAD_REQUEST,
            // Clients repeat a request after 5xx, and give up after any other code.
            StatusCode::CONFLICT | StatusCode::METHOD_NOT_ALLOWED => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            other => other,
        };
        let texts = if let ApiError::Plain(_, text) = &error {
            vec![text.clone()]
        } else if status == StatusCode::NOT_FOUND {
            Vec::new()
        } else if status == StatusCode::FORBIDDEN {
            vec!["permission denied".to_owned()]
        } else {
            vec![error.reason().into_owned()]
        };
        let mut response = error.into_response();
        *response.status_mut() = status;
        *response.body_mut() = Body::from(json::to_vec(&VaultErrors { errors: texts }));
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        response
    }

    fn is_method_alias(&self, sent: &Method, of_route: &Method) -> bool {
        *sent == Method::PUT && *of_route == Method::POST
            || sent.as_str() == "LIST" && *of_route == Method::GET
    }

    fn fallback(&self, path: &str, _headers: &HeaderMap) -> Option<(&'static Route, Auth)> {
        (path::split(path).first() == Some(&"v1")).then_some((&UNKNOWN, Auth::Open))
    }
}

static UNKNOWN: Route = route!(GET "", Open Read, "certificate" "request", "" => not_found);

/// The routes.
pub(super) static ROUTES: &[Route] = &[
    route!(GET "/v1/sys/health", Open Read, "status" "show", "vault.health"
        => routes::vault::system::health),
    route!(GET "/v1/sys/init", Open Read, "status" "show", "vault.init" => routes::vault::system::init),
    route!(GET "/v1/sys/leader", Open Read, "status" "show", "vault.leader" => routes::vault::system::leader),
    route!(GET "/v1/sys/seal-status", Open Read, "status" "show", "vault.seal_status"
        => routes::vault::system::seal_status),
    route!(GET "/v1/sys/internal/ui/mounts/*id", Token Read BestEffort, "certificate" "show", "vault.mount"
        => routes::vault::system::mount),
    route!(GET "/v1/auth/token/lookup-self", Token Read BestEffort, "authn" "show", "vault.token"
        => routes::vault::token::show),
    route!(POST "/v1/auth/token/renew-self", Token Read BestEffort, "authn" "renew", "vault.renew_token"
        => routes::vault::token::renew),
    route!(POST "/v1/auth/token/revoke-self", Token Write, "authn" "revoke", "vault.revoke_token"
        => routes::vault::token::revoke),
    route!(POST "/v1/auth/:service/login", Login Read, "authn" "authenticate", "vault.login"
        => @logins routes::vault::login::create),
    route!(POST "/v1/:issuer/sign/:name", Token Write, "certificate" "sign", "vault.sign"
        => routes::vault::certificates::sign),
    route!(POST "/v1/:issuer/issue/:name", Token Write, "certificate" "issue", "vault.issue"
        => routes::vault::certificates::create),
    route!(POST "/v1/:issuer/revoke", Token Write, "certificate" "revoke", "vault.revoke"
        => routes::vault::revoke::create),
    route!(GET "/v1/:issuer/cert/:name", Open Read, "certificate" "show", "vault.certificate"
        => routes::vault::read::certificate),
    route!(GET "/v1/:issuer/certs", Token Scan BestEffort, "certificate" "list", "vault.certificates"
        => routes::vault::read::list),
    route!(GET "/v1/:issuer/ca/pem", Open Read, "certificate" "show", "vault.ca_pem"
        => routes::vault::read::ca_pem),
    route!(GET "/v1/:issuer/crl/pem", Open Read, "certificate" "show", "vault.crl_pem"
        => routes::vault::read::crl_pem),
    route!(GET "/v1/:issuer/ca", Open Read, "certificate" "show", "vault.ca"
        => routes::vault::read::ca),
    route!(GET "/v1/:issuer/ca_chain", Open Read, "certificate" "show", "vault.ca_chain"
        => routes::vault::read::ca_chain),
    route!(GET "/v1/:issuer/crl", Open Read, "certificate" "show", "vault.crl"
        => routes::vault::read::crl),
];
